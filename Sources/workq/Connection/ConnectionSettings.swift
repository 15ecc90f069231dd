internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The settings that choose the broker and the queue, which are combined with the environment when they are used.
struct ConnectionSettings: Equatable {
  /// Where the URLs of the brokers come from.
  private struct URLSource: Equatable {
    static let urlOption: URLSource = URLSource(name: "--url")
    static let urlFileOption: URLSource = URLSource(name: "--url-file")

    /// The name of the option or the variable, for messages.
    let name: String

    /// Whether the user has given the URLs to workq in particular, unlike a variable that other programs read, too.
    var isSpecificToWorkq: Bool { self == .urlOption || self == .urlFileOption || name == "WORKQ_URL" }
  }

  /// Holds the result of `resolveBrokers(console:)` for all copies of the settings.
  private final class BrokerCache: Equatable {
    var brokers: BrokerList?

    /// A cache is no setting, so it does not distinguish two command lines.
    static func == (_: BrokerCache, _: BrokerCache) -> Bool { true }
  }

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
  var skipsPeerVerification: Bool = false
  var connectTimeout: Duration = .seconds(5)
  /// The time limit for trying all brokers together, for a subcommand that has a timeout of its own.
  ///
  /// This limit also shortens a connection timeout that a URL specifies.
  var totalConnectTimeout: Duration?
  var heartbeat: Duration = .seconds(30)
  /// The value of WORKQ_QUEUE_LIST, which is read after the command line.
  var usesRegistry: Bool = true
  var queue: String?
  private let cache: BrokerCache = BrokerCache()

  /// The queue that RabbitMQ's tutorial on work queues uses.
  static let defaultQueue: String = QueueFamily.defaultWorkQueue

  /// The environment variables that supply the URL if no option does, in order of precedence.
  static let urlVariables = ["WORKQ_URL", "AMQP_URL", "RABBITMQ_URL", "CLOUDAMQP_URL"]

  /// Returns the brokers in the order in which to try them.
  ///
  /// Every call returns the same list, because a pipe with the URL or the password can be read only once. So a setting
  /// that is changed after the first call has no effect on the brokers, even in a copy of the settings.
  func resolveBrokers(console: Console) throws -> BrokerList {
    if let brokers = cache.brokers { return brokers }
    let brokers: BrokerList = try readBrokers(console: console)
    cache.brokers = brokers
    return brokers
  }

  /// Makes the list of brokers from the options, their files and the environment.
  ///
  /// This method reads the files of `--url-file` and `--password-file`, warns about a password that other users can
  /// see, and reports with `--verbose` which option or variable chose the broker. The returned list reads regular files
  /// again at each refresh, and keeps the last URL and password while that fails.
  private func readBrokers(console: Console) throws -> BrokerList {
    var urlFile = urlFile.map(SecretFile.init)
    var passwordFile = passwordFile.map(SecretFile.init)
    let (given, source) = try readAddresses(urlFile: &urlFile, console: console)
    if !urls.isEmpty && given.contains(where: \.hasSecretPassword) {
      console.warning("other users can see the password in --url (to hide it, use WORKQ_URL or --url-file)")
    }
    let password = try passwordFile?.readFirstLine(console: console)
    let addresses = try applyingOverrides(to: given, password: password)
    if host == nil, !source.isSpecificToWorkq { try Self.checkMatchesWorkerBroker(addresses, source: source) }
    console.debug("broker: \(addresses.locations) (from \(source.name))")
    for name in Set(addresses.flatMap(\.ignoredParameters)).sorted() {
      console.debug("the URL's parameter '\(name)' has no effect")
    }
    guard urlFile != nil || passwordFile != nil else { return BrokerList(addresses) }
    var lastLocations = addresses.locations
    var lastErrorMessage: String?
    let fileWithPassword = passwordFile ?? (source == .urlFileOption ? urlFile : nil)
    return BrokerList(addresses, canRenewPassword: fileWithPassword?.canChange == true) {
      do throws(Failure) {
        let given = try self.readAddresses(urlFile: &urlFile, console: console).addresses
        let password = try passwordFile?.readFirstLine(console: console)
        let current = try self.applyingOverrides(to: given, password: password)
        if current.locations != lastLocations {
          console.warning("broker: \(current.locations) (from \(source.name))")
        }
        lastLocations = current.locations
        lastErrorMessage = nil
        return current
      } catch {
        if error.message != lastErrorMessage {
          console.warning("\(error.message); using the previous contents")
        }
        lastErrorMessage = error.message
        return nil
      }
    }
  }

  /// Throws if this process runs in a worker's command and would use another broker than that worker.
  ///
  /// A worker hides its URL from its commands. A nested workq would therefore fall back to another variable or to the
  /// default, and could send its tasks to the wrong broker.
  private static func checkMatchesWorkerBroker(_ addresses: [Address], source: URLSource) throws(Failure) {
    guard let workerLocations = Environment[TaskEnvironment.brokerVariableName] else { return }
    func normalized(_ locations: String) -> Set<String> {
      var text = locations
      for loopback in ["127.0.0.1:", "[::1]:"] { text.replace(loopback, with: "localhost:") }
      return Set(text.split { ", ".contains($0) }.map(String.init))
    }
    guard normalized(workerLocations).isDisjoint(with: normalized(addresses.locations)) else { return }
    throw Failure(
      .usage,
      message: "cannot use \(addresses.locations), from \(source.name): this is the command of a worker at "
        + "\(Quoted.escaped(workerLocations)) (to use the worker's broker, start the worker with --pass-url)")
  }

  /// Returns the options for a new connection, whose name at the broker contains the subcommand `purpose`.
  func connectionOptions(for purpose: String, to brokers: BrokerList, console: Console) -> Connection.Options
  {
    var options = Connection.Options()
    options.name = "workq \(purpose) (\(Self.hostAndPID))"
    options.connectTimeout = connectTimeout
    options.heartbeat = heartbeat
    options.usesStreams = usesRegistry
    options.logVerbose = { console.debug($0) }
    options.refreshLogin = brokers.refreshingLogin(of:)
    options.didLogIn = brokers.recordLogin(at:)
    return options
  }

  /// The identity of this process, in the form `host:pid`.
  static var hostAndPID: String { "\(hostName):\(getpid())" }

  /// This machine's host name.
  static var hostName: String {
    let bufferSize = 256
    var name = [UInt8](repeating: 0, count: bufferSize)
    unsafe gethostname(&name, name.count - 1)
    return String(decoding: name.prefix { $0 != 0 }, as: UTF8.self)
  }

  /// Whether an option or a variable names the broker.
  var isBrokerSpecified: Bool {
    !urls.isEmpty || urlFile != nil || host != nil || Self.urlVariables.contains { Environment[$0] != nil }
  }

  /// Whether an option replaces the URL of the environment, or a part of that URL.
  var overridesURL: Bool {
    let files = [urlFile, passwordFile, caFile, certificateFile, keyFile]
    let hasPart = host != nil || port != nil || vhost != nil || username != nil
    return !urls.isEmpty || hasPart || skipsPeerVerification || files.contains { $0 != nil }
  }

  /// Returns a command line for a message to suggest, with the options that choose the broker of this command.
  ///
  /// Without these options, the suggested command would act on a queue of the same name at another broker. A URL is not
  /// repeated, because it may contain a password.
  func suggestedCommand(_ subcommand: String, _ arguments: String...) -> String {
    let options: KeyValuePairs<String, String?> = [
      "--url": urls.isEmpty ? nil : "URL", "--url-file": urlFile?.description, "--host": host,
      "--port": port.map { "\($0)" }, "--vhost": vhost,
    ]
    let words = options.compactMap { name, value in value.map { "\(name) \(Quoted.shellWord($0))" } }
    return (["workq", subcommand] + words + arguments.filter { !$0.isEmpty }).joined(separator: " ")
  }

  /// Returns the queue of `--queue` or WORKQ_QUEUE, or else the default queue.
  func queueName() throws -> String { try queueNames([])[0] }

  /// Validates and returns the named queues, or the result of `queueName()` if the list is empty.
  func queueNames(_ named: [String]) throws -> [String] {
    let names = named.isEmpty ? [queue ?? Environment["WORKQ_QUEUE"] ?? Self.defaultQueue] : named
    if let reason = names.lazy.compactMap(QueueName.validationError).first {
      throw Failure(.usage, message: reason)
    }
    return names
  }

  /// Returns the type that WORKQ_QUEUE_TYPE chooses for new work queues, or nil for the default queue.
  func newQueueType() throws(Failure) -> QueueType? {
    guard let name = Environment["WORKQ_QUEUE_TYPE"] else { return nil }
    let type = QueueType(rawValue: name)
    guard [.classic, .quorum].contains(type) else {
      throw Failure(
        .usage, message: "WORKQ_QUEUE_TYPE: invalid value '\(Quoted.escaped(name))' (use classic or quorum)")
    }
    return type
  }

  /// Returns whether WORKQ_QUEUE_LIST lets workq use the registry, which it does by default.
  static func usesRegistry() throws(Failure) -> Bool {
    let value = Environment["WORKQ_QUEUE_LIST"] ?? "on"
    guard value == "on" || value == "off" else {
      throw Failure(
        .usage, message: "WORKQ_QUEUE_LIST: invalid value '\(Quoted.escaped(value))' (use on or off)")
    }
    return value == "on"
  }

  /// Reads the addresses from the first source that has any, before options such as `--host` are applied.
  private func readAddresses(
    urlFile: inout SecretFile?, console: Console
  ) throws(Failure) -> (addresses: [Address], source: URLSource) {
    var given: [Address] = []
    for url in urls { given += try Self.parseURLs(url, source: .urlOption) }
    if !given.isEmpty { return (given, .urlOption) }
    if let text = try urlFile?.readFirstLine(console: console) {
      return (try Self.parseURLs(text, source: .urlFileOption), .urlFileOption)
    }
    for name in Self.urlVariables {
      guard let text = Environment[name] else { continue }
      return (try Self.parseURLs(text, source: URLSource(name: name)), URLSource(name: name))
    }
    return ([.localDefault], URLSource(name: "the built-in default"))
  }

  /// The environment for commands, without WORKQ_URL and the variable that supplies the URL, which may hold a password.
  var environmentWithoutURL: [[UInt8]] {
    var removed: Set = ["WORKQ_URL"]
    if urls.isEmpty, urlFile == nil, let name = Self.urlVariables.first(where: { Environment[$0] != nil }) {
      removed.insert(name)
    }
    return Environment.all.filter { entry in
      !removed.contains(String(decoding: entry.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self))
    }
  }

  private static func parseURLs(_ text: String, source: URLSource) throws(Failure) -> [Address] {
    do throws(AMQPError) {
      // A variable such as AMQP_URL may contain query parameters for other programs, which must not be refused.
      return try Address.parseList(text, isShared: !source.isSpecificToWorkq)
    } catch {
      throw Failure(.usage, message: "\(source.name): \(error.detail)")
    }
  }

  /// Returns the addresses with the parts replaced that options such as `--host` and `--cert` specify.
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
      if let totalConnectTimeout {
        // Each broker gets an equal share, so that an unresponsive node cannot use up the time for the other nodes.
        let share = totalConnectTimeout / given.count
        address.connectTimeout = min(address.connectTimeout ?? connectTimeout, share)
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
