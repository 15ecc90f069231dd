internal import SystemSupport
internal import WorkQueue

/// An object that `--json` prints on one line, sorted by key and without the keys whose value is nil.
struct JSONObject: JSONRepresentable, ExpressibleByDictionaryLiteral {
  private var values: [String: JSONValue] = [:]

  init(dictionaryLiteral elements: (JSONKey, (any JSONRepresentable)?)...) {
    for (key, value) in elements { self[key] = value }
  }

  subscript(_ key: JSONKey) -> (any JSONRepresentable)? {
    get { values[key.rawValue] }
    set { values[key.rawValue] = newValue?.json }
  }

  /// Stores bytes as text under `textKey` if they are UTF-8, and otherwise in base64 under `base64Key`.
  mutating func setBytes(_ bytes: [UInt8], textKey: JSONKey, base64Key: JSONKey) {
    if let text = String(validating: bytes, as: UTF8.self) {
      self[textKey] = text
    } else {
      self[base64Key] = Base64.encoded(bytes)
    }
  }

  /// The object as JSON text, without a newline at the end.
  var serialized: String { String(decoding: json.encodedBytes, as: UTF8.self) }

  var json: JSONValue { .object(values) }
}
