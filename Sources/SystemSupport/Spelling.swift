/// Finds the name that a misspelt word probably stands for.
package enum Spelling {
  /// The largest edit distance at which a name is suggested as a correction.
  private static let maxEditDistance: Int = 2

  /// Returns the only name that begins with the word, or else the most similar name if it is similar enough.
  package static func nearest(to word: String, among names: [String]) -> String? {
    let completions = names.filter { word.count > 1 && $0.hasPrefix(word) }
    if completions.count == 1 { return completions[0] }
    // The names may be the fields of a task, which can be long.
    let candidates = names.filter { abs($0.count - word.count) <= maxEditDistance }
    let distances = candidates.map { (name: $0, distance: editDistance(word.lowercased(), $0.lowercased())) }
    guard let closest = distances.min(by: { $0.distance < $1.distance }) else { return nil }
    // A very short word is within a few edits of any short name.
    let isSimilar = closest.distance <= maxEditDistance && closest.distance < word.count - 1
    return isSimilar ? closest.name : nil
  }

  /// Returns the Levenshtein distance between two strings.
  private static func editDistance(_ source: String, _ target: String) -> Int {
    let letters = Array(target)
    // Only one row of the matrix is kept. `diagonal` is the previous row's value to the left of the current cell.
    var row = Array(0...letters.count)
    for (index, letter) in source.enumerated() {
      var diagonal = row[0]
      row[0] = index + 1
      for column in letters.indices {
        let substitution = diagonal + (letter == letters[column] ? 0 : 1)
        let insertion = row[column] + 1
        let deletion = row[column + 1] + 1
        diagonal = row[column + 1]
        row[column + 1] = min(substitution, insertion, deletion)
      }
    }
    return row[letters.count]
  }
}
