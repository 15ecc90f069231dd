/// What the command does when it runs a task, as written in the task's body after its id: `17 0.1-2 fails=10%`.
struct TaskBehaviour: Equatable {
  /// How long a run takes.
  var time: ClosedRange<Time> = .seconds(0.1)...(.seconds(0.1))
  /// The number of runs that fail before the probabilities apply.
  var initialFailureCount = 0
  var failureProbability = 0.0
  /// The probability that a run exits with the status that parks its task.
  var parkProbability = 0.0
  /// The probability that a run dies of a signal.
  var crashProbability = 0.0
  /// The probability that a run ignores SIGTERM.
  var ignoreTermProbability = 0.0
  /// The delay that a failed run requests with `retry-in`; with 0 it requests none.
  var retryInSeconds = 0
  /// Whether the task is a poison message, each run of which kills its worker.
  var killsWorker = false

  /// The probabilities by their names in a story.
  private static var probabilities: [(String, WritableKeyPath<TaskBehaviour, Double>)] {
    [
      ("fails", \.failureProbability), ("parks", \.parkProbability), ("crashes", \.crashProbability),
      ("stubborn", \.ignoreTermProbability),
    ]
  }

  init() {}

  /// Parses the words after a task's id; returns nil if a word is unknown.
  init?(_ text: some StringProtocol) {
    for word in text.split(separator: " ") {
      let name = word.prefix { $0 != "=" }
      let value = word.drop { $0 != "=" }.dropFirst()
      if word == "kills" {
        killsWorker = true
      } else if name == "busy", let seconds = Int(value) {
        retryInSeconds = seconds
      } else if name == "fails", let count = Int(value) {
        initialFailureCount = count
      } else if value.last == "%", let percentage = Double(value.dropLast()),
        let path = Self.probabilities.first(where: { $0.0 == name })?.1
      {
        self[keyPath: path] = percentage / 100
      } else {
        let times = word.split(separator: "-").compactMap { Double($0) }
        guard let low = times.first, let high = times.last, low <= high, times.count <= 2 else { return nil }
        time = .seconds(low)...(.seconds(high))
      }
    }
  }

  var description: String {
    let low = time.lowerBound.text
    let high = time.upperBound.text
    var words = [low == high ? low : "\(low)-\(high)"]
    if initialFailureCount > 0 { words.append("fails=\(initialFailureCount)") }
    for (name, path) in Self.probabilities where self[keyPath: path] > 0 {
      words.append("\(name)=\((self[keyPath: path] * 100).compactText)%")
    }
    if retryInSeconds > 0 { words.append("busy=\(retryInSeconds)") }
    if killsWorker { words.append("kills") }
    return words.joined(separator: " ")
  }
}

extension Double {
  /// The number as text, without a decimal point if it is whole.
  var compactText: String { self == rounded() && abs(self) < 1e15 ? "\(Int(self))" : "\(self)" }
}
