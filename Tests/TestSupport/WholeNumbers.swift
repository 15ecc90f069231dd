extension StringProtocol {
  /// Returns whether `text` occurs without beginning or ending inside a number.
  ///
  /// Unlike `contains`, this finds "3 done" neither in "13 done" nor in "1,003 done". To expect that a text is absent,
  /// use `contains`, which is the stricter test for that.
  public func containsWhole(_ text: String) -> Bool {
    !wholeRanges(of: text).isEmpty
  }

  /// Returns the occurrences of `text` that neither begin nor end inside a number.
  public func wholeRanges(of text: String) -> [Range<String.Index>] {
    ranges(of: text).filter { range in
      let beginsInNumber = isNumberContinued(from: text.first, by: self[..<range.lowerBound].reversed())
      let endsInNumber = isNumberContinued(from: text.last, by: self[range.upperBound...])
      return !beginsInNumber && !endsInNumber
    }
  }
}

/// Returns whether `edge` is a digit, and `neighbours` begins with another one, directly or after a comma or a point.
private func isNumberContinued(from edge: Character?, by neighbours: some Collection<Character>) -> Bool {
  let hasSeparator = neighbours.first == "," || neighbours.first == "."
  let next = neighbours.dropFirst(hasSeparator ? 1 : 0).first
  return edge?.isWholeNumber == true && next?.isWholeNumber == true
}
