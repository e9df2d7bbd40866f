import ArgumentParser
import Terminal
import Units

struct KeygenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keygen", abstract: "Prints a random key of 32 bytes",
        discussion: "Serai does not need such a key: `cluster init` creates the secret of a cluster.")
    @Argument(help: .hidden) var arguments: [String] = []

    func run() async throws {
        Output.line(Base64.encode((0..<32).map { _ in UInt8.random(in: .min ... .max) }))
    }
}

struct KeyringCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keyring", abstract: "Explains why there are no gossip keys",
        discussion: """
            Consul encrypts its gossip with keys that all agents share. Serai has no gossip: servers and agents use \
            mutual TLS, and each renews its own certificate. This command accepts Consul's flags and always fails.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("install"), help: .hidden) var install: String?
    @Option(name: .customLong("remove"), help: .hidden) var remove: String?
    @Option(name: .customLong("use"), help: .hidden) var use: String?
    @Option(name: .customLong("relay-factor"), help: .hidden) var relayFactor: Int?
    @Flag(name: .customLong("list"), help: .hidden) var list = false
    @Flag(name: .customLong("list-primary"), help: .hidden) var listPrimary = false
    @Flag(name: .customLong("local-only"), help: .hidden) var localOnly = false

    func run() async throws {
        let actions =
            [self.install, self.remove, self.use].count { $0 != nil } + (self.list ? 1 : 0)
            + (self.listPrimary ? 1 : 0)
        if actions > 1 { throw CommandFailure("Only a single action is allowed") }
        throw CommandFailure(
            "Error! There are no gossip keys: servers and agents use mutual TLS and renew their certificates "
                + "themselves.")
    }
}

struct ExecCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "exec", abstract: "Explains why commands are not run on other machines",
        discussion: "Consul's exec runs commands on every machine of a cluster. Consul turns it off by default.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("node"), help: .hidden) var node: String?
    @Option(name: .customLong("service"), help: .hidden) var service: String?
    @Option(name: .customLong("tag"), help: .hidden) var tag: String?
    @Option(name: .customLong("prefix"), help: .hidden) var prefix: String?
    @Option(name: .customLong("wait"), help: .hidden) var wait: String?
    @Option(name: .customLong("wait-repl"), help: .hidden) var waitForReplicas: String?
    @Flag(name: .customLong("shell"), inversion: .prefixedNo, help: .hidden) var shell = true
    @Flag(name: .customLong("verbose"), help: .hidden) var verbose = false
    @Argument(help: .hidden) var arguments: [String] = []

    func run() async throws {
        if self.arguments.isEmpty { throw CommandFailure("Must specify a command to execute") }
        throw CommandFailure(
            "Error! exec is not offered: everyone who can write to the cluster could run commands on all its machines. "
                + "Use ssh or a deployment tool; \(Invocation.programName) members lists the machines.")
    }
}
