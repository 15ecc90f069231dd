import Foundation

/// Administration of the broker through the Erlang functions that rabbitmqctl calls.
extension Broker {
  /// A resource alarm, which makes the broker block publishers.
  public enum Alarm: Sendable {
    case memory, disk
  }

  /// Raises an alarm, which lasts until `clear(_:)`.
  public func raise(_ alarm: Alarm) throws {
    switch alarm {
    case .memory: try evaluate("vm_memory_monitor:set_vm_memory_high_watermark(0.000001)")
    case .disk: try evaluate("rabbit_disk_monitor:set_disk_free_limit(1000000000000000)")
    }
  }

  public func clear(_ alarm: Alarm) throws {
    switch alarm {
    case .memory: try evaluate("vm_memory_monitor:set_vm_memory_high_watermark(0.4)")
    case .disk: try evaluate("rabbit_disk_monitor:set_disk_free_limit(50000000)")
    }
  }

  /// Changes a setting of the running broker to `value`, which is an Erlang term.
  ///
  /// Some settings are not read again. For example, RabbitMQ 4.x reads the maximum message size only at startup.
  public func set(_ setting: String, _ value: String) throws {
    try evaluate("ok = application:set_env(rabbit, \(setting), \(value))")
  }

  /// Sets `max_message_size` for the channels that are opened from now on.
  public func setMaxMessageSize(_ bytes: Int) throws {
    // Up to RabbitMQ 3.13 the limit is an application setting, and in later versions a persistent term.
    try set("max_message_size", "\(bytes)")
    try evaluate("persistent_term:put(max_message_size, \(bytes))")
  }

  /// Sets `consumer_timeout` and the interval in which channels check it; without arguments, to RabbitMQ's defaults.
  public func setConsumerTimeout(milliseconds: Int = 1_800_000, checkedEvery tick: Int = 60_000) throws {
    try set("consumer_timeout", "\(milliseconds)")
    try set("channel_tick_interval", "\(tick)")
  }

  /// Waits until this number of the node's channels hold deliveries in a transaction, which takes half a minute.
  public func waitForHolds(_ count: Int) throws {
    let channels = """
      length([C || C <- rabbit_channel:list_local(), [{_, N}] <- [catch rabbit_channel:info(C, [acks_uncommitted])], N > 0])
      """
    try waitUntil("\(count) channels hold deliveries") {
      // Each question costs the broker some processor time.
      usleep(500_000)
      return try Int(evaluate(channels).trimmingCharacters(in: .whitespacesAndNewlines)) == count
    }
  }

  /// Calls `body` with this broker as a temporary user who has the given permissions.
  ///
  /// The permissions are regular expressions, and apply to the default virtual host.
  public func forUser<Result>(
    configure: String = ".*", write: String = ".*", read: String = ".*", _ body: (Broker) throws -> Result
  ) throws -> Result {
    let user = "limited-\(UUID().uuidString.prefix(8))"
    try addUser(user, password: "secret", configure: configure, write: write, read: read)
    defer { try? deleteUser(user) }
    return try body(with(url: url.replacing("guest:guest@", with: "\(user):secret@")))
  }

  /// Closes the connections of a queue's consumers on this node.
  public func closeConsumers(of queue: String) throws {
    try evaluate(
      """
      {ok, Q} = rabbit_amqqueue:lookup({resource, <<"/">>, queue, \(binary(queue))}),
      [rabbit_networking:close_connection(proplists:get_value(connection, rabbit_channel:info(element(1, C), [connection])), "tests")
       || C <- rabbit_amqqueue:consumers(Q)]
      """)
  }

  /// Closes all connections to a virtual host on this node.
  public func closeConnections(in vhost: String) throws {
    try evaluate(
      """
      [catch rabbit_networking:close_connection(C, "tests")
       || C <- rabbit_networking:local_connections(), (catch rabbit_reader:info(C, [vhost])) == [{vhost, \(binary(vhost))}]]
      """)
  }

  /// Puts this node into maintenance mode, as `rabbitmq-upgrade drain` does, which closes all its connections.
  ///
  /// RabbitMQ aborts a drain if a client closes a connection that the drain is about to close, so such a drain is repeated.
  public func drainForMaintenance() throws {
    try waitUntil("the node is drained") {
      try evaluate(
        """
        try ok = rabbit_maintenance:drain()
        catch exit:{_, {gen_server, call, [_, {shutdown, _}, _]}} -> aborted end
        """) == "ok"
    }
  }

  /// Ends the maintenance mode, as `rabbitmq-upgrade revive` does.
  public func revive() throws { try evaluate("ok = rabbit_maintenance:revive()") }

  /// Counts the connections to a virtual host on this node.
  public func connectionCount(in vhost: String) throws -> Int? {
    Int(
      try evaluate(
        """
        length([C || C <- rabbit_networking:local_connections(),
                     (catch rabbit_reader:info(C, [vhost])) == [{vhost, \(binary(vhost))}]])
        """))
  }

  /// Adds a user with permissions, which are regular expressions, in the default virtual host.
  ///
  /// An existing user of that name, for example from an earlier run of the same test, is replaced.
  public func addUser(
    _ name: String, password: String, configure: String = ".*", write: String = ".*", read: String = ".*"
  ) throws {
    try evaluate(
      """
      catch rabbit_auth_backend_internal:delete_user(\(binary(name)), <<"tests">>),
      ok = rabbit_auth_backend_internal:add_user(\(binary(name)), \(binary(password)), <<"tests">>)
      """)
    try setPermissions(of: name, configure: configure, write: write, read: read)
  }

  /// Changes a user's password; unlike `addUser`, this keeps the user's connections open.
  public func changePassword(of name: String, to password: String) throws {
    try evaluate(
      "ok = rabbit_auth_backend_internal:change_password(\(binary(name)), \(binary(password)), <<\"tests\">>)"
    )
  }

  public func setPermissions(
    of name: String, configure: String = ".*", write: String = ".*", read: String = ".*",
    in vhost: String = "/"
  ) throws {
    let expressions = [configure, write, read].map(binary).joined(separator: ", ")
    try evaluate(
      """
      ok = rabbit_auth_backend_internal:set_permissions(
        \(binary(name)), \(binary(vhost)), \(expressions), <<"tests">>)
      """)
  }

  /// Sets a user's limit, "max-connections" or "max-channels"; -1 means unlimited.
  public func limit(user: String, _ what: String, to number: Int) throws {
    let limit = binary("{\"\(what)\": \(number)}")
    try evaluate(
      "ok = rabbit_auth_backend_internal:set_user_limits(\(binary(user)), \(limit), <<\"tests\">>)")
  }

  /// Returns the lines of the broker's log that contain `text`.
  ///
  /// The search uses grep(1), because the log of a whole test run is large.
  public func logLines(with text: String) throws -> [String] {
    try Program("/bin/grep", ["-rhFa", "--include=*.log", "-e", text, "\(directory)/log"]).run().outputLines
  }

  /// Adds a virtual host that "guest" may use.
  public func addVirtualHost(_ name: String, defaultQueueType type: String = "classic") throws {
    let metadata = "#{default_queue_type => \(binary(type))}"
    try evaluate("ok = rabbit_vhost:add(\(binary(name)), \(metadata), <<\"tests\">>)")
    try setPermissions(of: "guest", in: name)
  }

  public func deleteVirtualHost(_ name: String) throws {
    try evaluate("rabbit_vhost:delete(\(binary(name)), <<\"tests\">>)")
  }

  /// Stops a virtual host until `startVirtualHost(_:)`.
  public func stopVirtualHost(_ name: String) throws {
    // Since RabbitMQ 4.0, the broker would otherwise restart a stopped virtual host within 30 s.
    try evaluate("application:set_env(rabbit, vhost_process_reconciliation_enabled, false)")
    try evaluate("rabbit_vhost_sup_sup:delete_on_all_nodes(\(binary(name)))")
  }

  public func startVirtualHost(_ name: String) throws {
    try evaluate("{ok, _} = rabbit_vhost_sup_sup:start_vhost(\(binary(name)))")
  }

  /// Sets a virtual host's limit, "max-connections" or "max-queues"; -1 means unlimited.
  public func limit(virtualHost name: String, _ what: String, to number: Int) throws {
    let limit = binary("{\"\(what)\": \(number)}")
    try evaluate("ok = rabbit_vhost_limit:parse_set(\(binary(name)), \(limit), <<\"tests\">>)")
  }

  /// Sets a policy for the queues whose names match a pattern; `definition` is JSON.
  public func setPolicy(
    _ name: String, _ definition: String, for pattern: String, priority: Int, in vhost: String
  ) throws {
    try evaluate(
      """
      ok = rabbit_policy:parse_set(\(binary(vhost)), \(binary(name)), \(binary(pattern)), \(binary(definition)),
        \(priority), <<"queues">>, <<"tests">>)
      """)
  }

  public func deleteUser(_ name: String) throws {
    try evaluate("ok = rabbit_auth_backend_internal:delete_user(\(binary(name)), <<\"tests\">>)")
  }

  /// Returns the names of all queues in the default virtual host.
  public func queues() throws -> Set<String> {
    let names = try evaluate(
      #"[Name || {resource, _, _, Name} <- rabbit_amqqueue:list_names(<<"/">>)]"#)
    return Set(names.matches(of: /<<"([^"]*)">>/).map { String($0.1) })
  }

  /// Returns the completion queue of a `publish --wait`; exclusive queues of workers and publishers have such names, too.
  public func completionQueue(of workQueue: String) throws -> String? {
    let names = try evaluate(
      """
      [Name || Q <- rabbit_amqqueue:list(<<"/">>), amqqueue:get_exclusive_owner(Q) =:= none, \
      {resource, _, _, Name} <- [amqqueue:get_name(Q)]]
      """)
    return names.matches(of: /<<"([^"]*)">>/).map { String($0.1) }.first {
      $0.hasPrefix("\(workQueue).worker.")
    }
  }

  /// Returns the types of all queues in a virtual host, by queue name.
  ///
  /// The types come from the broker's metadata, so no queue has to respond.
  public func queueTypes(in vhost: String = "/") throws -> [String: String] {
    let found = try evaluate(
      "[{element(4, amqqueue:get_name(Q)), amqqueue:get_type(Q)} || Q <- rabbit_amqqueue:list(\(binary(vhost)))]"
    ).matches(of: /<<"([^"]+)">>,\s*rabbit_([a-z]+)_queue/)
    return Dictionary(found.map { (String($0.1), String($0.2)) }) { first, _ in first }
  }

  /// Makes the broker retry dead-lettering of a task every 3 s instead of every 180 s.
  public func retryDeadLettersOften() throws {
    try set("dead_letter_worker_publisher_confirm_timeout", "3000")
  }

  /// Returns the arguments of a queue in Erlang syntax: `{"x-expires",3604000}`, `{"x-queue-type",<<"classic">>}`.
  ///
  /// The field types are omitted, because RabbitMQ 4.x stores all integers as the largest integer type.
  public func arguments(ofQueue name: String) throws -> String {
    try evaluate(
      "[{binary_to_list(Name), Value} || {Name, _, Value} <- amqqueue:get_arguments(\(queue(name)))]")
  }

  /// Returns the sum of the ready and the unacked tasks of a classic or quorum queue in the URL's virtual host.
  ///
  /// The queue's own process counts both in one step, so a task that is being requeued is never missed. For a quorum
  /// queue, `rabbit_amqqueue:info` would read statistics that are seconds old.
  public func taskCount(in name: String) throws -> Int {
    let answer = try evaluate(
      """
      Q = \(queue(name, in: virtualHost)),
      case amqqueue:get_type(Q) of
        rabbit_classic_queue -> proplists:get_value(messages, rabbit_amqqueue:info(Q, [messages]));
        rabbit_quorum_queue ->
          {ok, {_, Count}, _} = ra:leader_query(amqqueue:get_pid(Q), {rabbit_fifo, query_messages_total, []}),
          Count
      end
      """)
    guard let count = Int(answer) else { throw Program.Failed(message: "no count of '\(name)': \(answer)") }
    return count
  }

  /// Returns the name of the node that has the leader of a quorum queue.
  public func leader(ofQueue name: String) throws -> String {
    try evaluate("element(2, amqqueue:get_pid(\(queue(name))))")
  }

  /// Suspends the Erlang process of a classic queue, which then responds to nothing until `resume(classicQueue:)`.
  public func suspend(classicQueue name: String) throws {
    try evaluate("sys:suspend(amqqueue:get_pid(\(queue(name))))")
  }

  public func resume(classicQueue name: String) throws {
    try evaluate("sys:resume(amqqueue:get_pid(\(queue(name))))")
  }

  /// Makes the broker start the process of a future quorum queue this long after it has recorded that queue.
  public func delayStart(ofQuorumQueue name: String, milliseconds: Int) throws {
    try evaluate(
      """
      Name = rabbit_misc:r(<<"/">>, queue, \(binary(name))),
      AwaitRecord = fun Again() ->
        case rabbit_amqqueue:lookup(Name) of {ok, _} -> ok; _ -> timer:sleep(5), Again() end
      end,
      sys:suspend(ra_server_sup_sup),
      spawn(fun() -> AwaitRecord(), timer:sleep(\(milliseconds)), sys:resume(ra_server_sup_sup) end)
      """)
  }

  /// Makes the broker write its queue definitions to disk now.
  ///
  /// Otherwise, Mnesia writes them within two seconds, and Ra (for quorum queues) within three, and a broker that is
  /// killed earlier loses a new queue with its contents. The call to Mnesia may fail, because a broker with Khepri has
  /// no Mnesia.
  public func writeDefinitions() throws {
    try evaluate("catch mnesia:sync_log(), [dets:sync(Table) || Table <- dets:all()]")
  }

  /// Returns an Erlang expression for the record of a queue.
  private func queue(_ name: String, in vhost: String = "/") -> String {
    "element(2, {ok, _} = rabbit_amqqueue:lookup(rabbit_misc:r(\(binary(vhost)), queue, \(binary(name)))))"
  }
}

/// Returns a string as an Erlang binary literal.
///
/// The string must be ASCII, because erl_call modifies other characters.
private func binary(_ text: String) -> String {
  precondition(text.allSatisfy(\.isASCII), "no ASCII: \(text)")
  return "<<\"\(text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\""))\">>"
}
