import Foundation

/// A private RabbitMQ cluster of three nodes, each of which a test may stop, freeze, kill and restart.
public struct Cluster: Sendable {
  public let nodes: [Broker]

  private static let shared = Result { try start() }

  /// Returns the shared cluster, after restarting or thawing the nodes that an earlier test left down.
  ///
  /// The tests of `ClusterTests` use the cluster one at a time. It is stopped when the test run ends.
  public static func get() throws -> Cluster {
    let cluster = try shared.get()
    for node in cluster.nodes { try node.recover() }
    return cluster
  }

  private static func start() throws -> Cluster {
    let directory = "\(TestEnvironment.value("WORKQ_TEST_BROKERS"))/\(UUID().uuidString.prefix(8))"
    let urls = try Broker.script(["cluster", "start", directory])
      .trimmingCharacters(in: .whitespacesAndNewlines).split(separator: ",")
    let nodes = urls.enumerated().map { Broker(directory: "\(directory)/\($0 + 1)", url: String($1)) }
    return Cluster(nodes: nodes)
  }

  /// Returns the nodes' URLs as a value for `--url`, beginning with the node at index `first`.
  public func urls(from first: Int) -> String {
    (nodes[first...] + nodes[..<first]).map(\.url).joined(separator: ",")
  }
}
