internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The broker and the queue, from options and the environment.
struct ConnectionSettings: Equatable {
  var urls: [String] = []
  var urlFile: FilePath?
  var host: String?
  var port: UInt16?
  var vhost: String?
  var username: String?
  var passwordFile: FilePath?
  var caFile: FilePath?
  var certificateFile: FilePath?
  var keyFile: FilePath?
  var skipsPeerVerification = false
  var connectTimeout = Duration.seconds(5)
  /// How long to connect to all brokers together, whatever a URL says: somebody waits.
  var totalConnectTimeout: Duration?
  var heartbeat = Duration.seconds(30)
  var queue: String?

  /// The tutorial's queue.
  static let defaultQueue = "task_queue"

  /// Where a URL is looked for without an option, in this order.
  static let urlVariables = ["WORKQ_URL", "AMQP_URL", "RABBITMQ_URL", "CLOUDAMQP_URL"]

  /// The brokers to try, in order; reports which option or variable decided (with `--verbose`), and any password that
  /// others can see.
  ///
  /// The files of `--url-file` and `--password-file` are read again for each connection; while that fails, the last
  /// URL and password are used.
  func resolveBrokers(console: Console) throws -> BrokerList {
    var (urlFile, passwordFile) = (urlFile.map(SecretFile.init), passwordFile.map(SecretFile.init))
    let (given, source) = try readAddresses(urlFile: &urlFile, console: console)
    if !urls.isEmpty && given.contains(where: \.hasSecretPassword) {
      console.warning("other users can see the password in --url (to hide it, use WORKQ_URL or --url-file)")
    }
    let addresses = try applyingOverrides(to: given, password: passwordFile?.readFirstLine(console: console))
    if host == nil, !["--url", "--url-file", "WORKQ_URL"].contains(source) {
      try Self.checkMatchesWorkerBroker(addresses, source: source)
    }
    console.debug("broker: \(addresses.locations) (from \(source))")
    for name in Set(addresses.flatMap(\.ignoredParameters)).sorted() {
      console.debug("the URL's parameter '\(name)' has no effect")
    }
    guard urlFile != nil || passwordFile != nil else { return BrokerList(addresses) }
    var (locations, problem) = (addresses.locations, "")
    return BrokerList(addresses) {
      do throws(Failure) {
        let given = try self.readAddresses(urlFile: &urlFile, console: console).0
        let present = try self.applyingOverrides(
          to: given, password: passwordFile?.readFirstLine(console: console))
        if present.locations != locations { console.warning("broker: \(present.locations) (from \(source))") }
        (locations, problem) = (present.locations, "")
        return present
      } catch {
        if error.message != problem { console.warning("\(error.message); using the previous contents") }
        problem = error.message
        return nil
      }
    }
  }

  /// Refuses another broker than that of the worker whose command this runs in: its URL was hidden, and another variable is left.
  private static func checkMatchesWorkerBroker(_ addresses: [Address], source: String) throws(Failure) {
    guard let worker = Environment[TaskEnvironment.brokerVariableName] else { return }
    func normalized(_ locations: String) -> Set<String> {
      let names = locations.replacing("127.0.0.1:", with: "localhost:").replacing(
        "[::1]:", with: "localhost:")
      return Set(names.split { ", ".contains($0) }.map(String.init))
    }
    guard normalized(worker).isDisjoint(with: normalized(addresses.locations)) else { return }
    throw Failure(
      .usage,
      message: "cannot use \(addresses.locations), from \(source): this is the command of a worker at "
        + "\(Quoted.escaped(worker)) (to use the worker's broker, start the worker with --pass-url)")
  }

  /// The connection's options; `purpose` is the subcommand, for the connection's name at the broker.
  func connectionOptions(for purpose: String, console: Console) -> Connection.Options {
    var options = Connection.Options()
    options.name = "workq \(purpose) (\(Self.hostAndPID))"
    options.connectTimeout = connectTimeout
    options.heartbeat = heartbeat
    options.logVerbose = { console.debug($0) }
    return options
  }

  /// Identifies this process: "host:pid".
  static var hostAndPID: String { "\(hostName):\(getpid())" }

  /// This machine's host name.
  static var hostName: String {
    var name = [CChar](repeating: 0, count: 256)
    unsafe gethostname(&name, name.count - 1)
    let bytes = name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// Whether an option or a variable names the broker.
  var isBrokerSpecified: Bool {
    !urls.isEmpty || urlFile != nil || host != nil || Self.urlVariables.contains { Environment[$0] != nil }
  }

  /// The queue of `--queue` or WORKQ_QUEUE, or the tutorial's.
  func queueName() throws -> String { try queueNames([])[0] }

  /// The given queues, or that of `queueName()`.
  func queueNames(_ named: [String]) throws -> [String] {
    let names = named.isEmpty ? [queue ?? Environment["WORKQ_QUEUE"] ?? Self.defaultQueue] : named
    if let objection = names.lazy.compactMap(QueueName.validationError).first {
      throw Failure(.usage, message: objection)
    }
    return names
  }

  /// The type of work queues that are created, from WORKQ_QUEUE_TYPE; nil means the virtual host's default.
  func newQueueType() throws(Failure) -> DelayQueue.QueueType? {
    guard let name = Environment["WORKQ_QUEUE_TYPE"] else { return nil }
    guard let type = DelayQueue.QueueType(rawValue: name) else {
      throw Failure(
        .usage, message: "WORKQ_QUEUE_TYPE: invalid value '\(Quoted.escaped(name))' (use classic or quorum)")
    }
    return type
  }

  private func readAddresses(
    urlFile: inout SecretFile?, console: Console
  ) throws(Failure) -> ([Address], source: String) {
    var given: [Address] = []
    for url in urls { given += try Self.parseURLs(url, source: "--url") }
    if !given.isEmpty { return (given, "--url") }
    if let text = try urlFile?.readFirstLine(console: console) {
      return (try Self.parseURLs(text, source: "--url-file"), "--url-file")
    }
    for name in Self.urlVariables {
      if let text = Environment[name] { return (try Self.parseURLs(text, source: name), name) }
    }
    return ([.localDefault], "the built-in default")
  }

  /// The environment of commands: without the variables that contain the broker's URL, and its password.
  var environmentWithoutURL: [[UInt8]] {
    var removed: Set = ["WORKQ_URL"]
    if urls.isEmpty, urlFile == nil, let name = Self.urlVariables.first(where: { Environment[$0] != nil }) {
      removed.insert(name)
    }
    return Environment.all.filter { entry in
      !removed.contains(String(decoding: entry.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self))
    }
  }

  private static func parseURLs(_ text: String, source: String) throws(Failure) -> [Address] {
    do throws(AMQPError) {
      // The other variables belong to all programs, which have parameters of their own.
      return try Address.parseList(text, isShared: urlVariables.dropFirst().contains(source))
    } catch {
      throw Failure(.usage, message: "\(source): \(error.detail)")
    }
  }

  /// The addresses with the parts that have options of their own.
  private func applyingOverrides(to given: [Address], password: String?) throws(Failure) -> [Address] {
    guard username == nil || password != nil else {
      throw Failure(.usage, message: "--username needs --password-file for the password")
    }
    return try given.map { (address) throws(Failure) in
      var address = address
      address.host = host ?? address.host
      address.port = port ?? address.port
      address.vhost = vhost ?? address.vhost
      address.username = username ?? address.username
      address.password = password ?? address.password
      if let connectLimit = totalConnectTimeout {
        // A frozen node leaves time for the others.
        address.connectTimeout = min(address.connectTimeout ?? connectTimeout, connectLimit / given.count)
      }
      try overrideTLS(of: &address)
      if address.mechanism == .external && address.tls?.certificateFile == nil {
        throw Failure(
          .usage, message: "auth_mechanism=external needs a client certificate (use --cert and --key)")
      }
      return address
    }
  }

  private func overrideTLS(of address: inout Address) throws(Failure) {
    guard caFile != nil || certificateFile != nil || keyFile != nil || skipsPeerVerification else { return }
    guard var tls = address.tls else {
      throw Failure(.usage, message: "--cacert, --cert, --key and --insecure need an amqps:// URL")
    }
    guard (certificateFile == nil) == (keyFile == nil) else {
      throw Failure(.usage, message: "--cert and --key need each other")
    }
    tls.caFile = caFile ?? tls.caFile
    tls.certificateFile = certificateFile ?? tls.certificateFile
    tls.keyFile = keyFile ?? tls.keyFile
    if skipsPeerVerification { tls.verifiesPeer = false }
    address.tls = tls
  }
}
