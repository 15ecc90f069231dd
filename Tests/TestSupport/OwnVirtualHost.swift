/// A new virtual host on the shared broker, for a test about all queues or about the default queue.
public final class OwnVirtualHost {
  public let name = freshQueue("host")
  public let broker: Broker

  public init(defaultQueueType: String = "classic") throws {
    try Broker.shared.addVirtualHost(name, defaultQueueType: defaultQueueType)
    // Erlang's logger drops lines when other tests log many, and `logLines(with:)` would miss them.
    try Broker.shared.evaluate(
      """
      [logger:update_handler_config(Id, config,
         #{burst_limit_enable => false, drop_mode_qlen => 100000, flush_qlen => 200000}) ||
       Id <- logger:get_handler_ids()]
      """)
    broker = Broker.shared.with(url: Broker.shared.url.replacing("%2f", with: name))
  }

  deinit { try? Broker.shared.deleteVirtualHost(name) }

  /// Returns a program that runs `workq` in this virtual host.
  public func workq(_ arguments: String...) -> Program { Program.workq(arguments).at(broker) }

  /// Declares the default queue, and returns its name, for a test that identifies a worker's connections by their order.
  ///
  /// A worker registers any other queue after a second, so on a busy machine that connection would come before the others.
  public func unregisteredQueue() throws -> String {
    try workq("declare", "task_queue").succeed()
    return "task_queue"
  }

  /// Returns the lines of the broker's log that contain `text` and are about this virtual host.
  public func logLines(with text: String) throws -> [String] {
    try Broker.shared.logLines(with: text).filter { $0.contains(name) }
  }

  /// Runs a script that stops at its first error, in an empty directory, with `workq` on its PATH.
  ///
  /// `user` is this virtual host with another login.
  @discardableResult
  public func sh(_ script: String, as user: Broker? = nil) throws -> Program.Result {
    let directory = try ScratchDirectory.inMemory()
    return try shell(#"set -e; cd "$1"; PATH=${0%/*}:$PATH; "# + script, directory.path, at: user ?? broker)
      .succeed()
  }

  /// Calls `body` with this virtual host as a new user with these permissions sees it.
  public func withUser(configure: String, write: String, read: String, _ body: (Broker) throws -> Void) throws
  {
    let user = freshQueue("user")
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    try Broker.shared.setPermissions(of: user, configure: configure, write: write, read: read, in: name)
    try body(broker.with(url: broker.url.replacing("guest:guest@", with: "\(user):secret@")))
  }
}
