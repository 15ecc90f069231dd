internal import SystemSupport
internal import WorkQueue

/// An object that `--json` prints in one line, sorted by key; nil values are omitted.
struct JSONObject: JSONRepresentable, ExpressibleByDictionaryLiteral {
  private var values: [String: JSONValue] = [:]

  init(dictionaryLiteral elements: (JSONKey, (any JSONRepresentable)?)...) {
    for (key, value) in elements { self[key] = value }
  }

  subscript(_ key: JSONKey) -> (any JSONRepresentable)? {
    get { values[key.rawValue] }
    set { values[key.rawValue] = newValue?.json }
  }

  /// Bytes as text if they are UTF-8, else as base64 under the other key.
  mutating func setBytes(_ bytes: [UInt8], textKey text: JSONKey, base64Key base64: JSONKey) {
    if let string = String(validating: bytes, as: UTF8.self) {
      self[text] = string
    } else {
      self[base64] = Base64.encoded(bytes)
    }
  }

  /// The same object, with the keys of 1.0 beside today's.
  func addingLegacyKeys(of source: LegacyJSONNames.Source) -> JSONObject {
    var object = self
    for former in LegacyJSONNames.keys where former.source == source {
      if let value = values[former.currentKey.rawValue].flatMap(former.legacyValue) {
        object.values[former.legacyName] = value
      }
    }
    return object
  }

  /// Without a newline at the end.
  var serialized: String { String(decoding: json.encodedBytes, as: UTF8.self) }

  var json: JSONValue { .object(values) }
}
