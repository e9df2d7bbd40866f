import APIClient
import ArgumentParser
import FoundationEssentials
import Terminal

struct ConnectRedirectTraffic: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redirect-traffic",
        abstract: "Redirects all TCP connections of this machine through a transparent proxy",
        discussion: """
            Replaces the rules of an earlier call. The rules are gone after a restart of the machine. Needs nftables, and root or \
            CAP_NET_ADMIN.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("proxy-id"),
        help: .init("Read the ports from the registration of this proxy.", valueName: "id"))
    var proxyID: String?
    @Option(
        name: .customLong("proxy-uid"), help: .init("The user that runs the proxy: id or name.", valueName: "user"))
    var proxyUser: String?
    @Option(
        name: .customLong("proxy-inbound-port"),
        help: .init("Port of the proxy for connections from other machines.", valueName: "port"))
    var inboundPort: Int?
    @Option(
        name: .customLong("proxy-outbound-port"),
        help: .init("Port of the proxy for connections from this machine; 15001 by default.", valueName: "port"))
    var outboundPort: Int?
    @Option(
        name: .customLong("consul-dns-ip"),
        help: .init("Send all DNS queries to this address.", valueName: "address"))
    var nameServer: String?
    @Option(
        name: .customLong("consul-dns-port"),
        help: .init(
            "Send all DNS queries to this port; of 127.0.0.1, unless -consul-dns-ip is set.", valueName: "port"))
    var namePort: Int?
    @Option(
        name: .customLong("exclude-inbound-port"),
        help: .init("Leave connections from other machines to this port alone. Repeatable.", valueName: "port"))
    var openInboundPorts: [Int] = []
    @Option(
        name: .customLong("exclude-outbound-port"),
        help: .init("Leave connections to this port alone. Repeatable.", valueName: "port"))
    var openOutboundPorts: [Int] = []
    @Option(
        name: .customLong("exclude-outbound-cidr"),
        help: .init("Leave connections to this address or network alone. Repeatable.", valueName: "network"))
    var openNetworks: [String] = []
    @Option(
        name: .customLong("exclude-uid"),
        help: .init("Leave connections of this user alone: id or name. Repeatable.", valueName: "user"))
    var openUsers: [String] = []
    @Option(
        name: .customLong("netns"),
        help: .init("Set the rules in this network namespace, such as /run/netns/web.", valueName: "file"))
    var namespace: String?
    @Flag(
        name: .customLong("ipv6"),
        help: "Also redirect outgoing IPv6 connections. The node's address must be one of IPv6.")
    var redirectsIPv6: Bool = false
    @Flag(name: .customLong("show"), help: "Show the rules instead of setting them.") var show = false
    @Flag(name: .customLong("remove"), help: "Remove the rules.") var remove = false

    func run() async throws {
        do {
            try await self.redirect()
        } catch let failure as RedirectionFailure {
            throw CommandFailure("Error! \(failure.text)")
        }
    }

    private func redirect() async throws {
        if self.remove {
            try await Redirection.apply(RedirectionRules.removal, in: self.namespace)
            return self.api.showDone("Connections are not redirected any more.")
        }
        let (rules, notes) = try await self.rules()
        if self.show, self.api.format == .json { return self.api.show(rules.text, orAs: "Rules", rules.text) }
        if self.show { return Output.bytes(Array(rules.text.utf8)) }
        try await Redirection.apply(rules.text, in: self.namespace)
        self.api.showDone(
            "Connections of this machine go to port \(rules.outboundPort), and those from other machines to port \(rules.inboundPort)."
        )
        for note in notes { self.api.showStep(note) }
    }

    // MARK: - The rules

    private func rules() async throws -> (RedirectionRules, notes: [String]) {
        guard let proxyUser, !proxyUser.isEmpty else {
            throw CommandFailure("Error! -proxy-uid is required: without it, the proxy would get its own connections")
        }
        var notes: [String] = []
        let proxy = try await self.proxy()
        guard let inbound = self.inboundPort ?? proxy?.inboundPort else {
            throw CommandFailure("Error! Set -proxy-id, or -proxy-inbound-port")
        }
        var rules = RedirectionRules(
            users: [try Redirection.user(proxyUser, "-proxy-uid")],
            outboundPort: try Redirection.port(
                self.outboundPort ?? proxy?.outboundPort ?? 15_001, "-proxy-outbound-port"),
            inboundPort: try Redirection.port(inbound, "-proxy-inbound-port"))
        rules.redirectsIPv6 = self.redirectsIPv6
        rules.users += try self.openUsers.map { try Redirection.user($0, "-exclude-uid") }
        rules.openOutboundPorts = try self.openOutboundPorts.map { try Redirection.port($0, "-exclude-outbound-port") }
        rules.openInboundPorts = try self.openInboundPorts.map { try Redirection.port($0, "-exclude-inbound-port") }
        rules.openInboundPorts += proxy?.openPorts ?? []
        rules.openNetworks = try self.openNetworks.map { try Redirection.network($0, "-exclude-outbound-cidr") }
        if self.nameServer != nil || self.namePort != nil {
            let address = try Redirection.address(self.nameServer ?? "127.0.0.1", "-consul-dns-ip")
            rules.names = (address, try Redirection.port(self.namePort ?? 53, "-consul-dns-port"))
        }
        if self.namespace == nil { self.leaveOpen(&rules, &notes) }
        return (rules, notes)
    }

    /// The agent must reach its servers before the proxy has a configuration, and SSH must go on working.
    private func leaveOpen(_ rules: inout RedirectionRules, _ notes: inout [String]) {
        let sockets = ListeningSockets.own
        if let port = self.agentPort, let user = sockets.users[port], !rules.users.contains(user) {
            rules.users.append(user)
            notes.append(
                user == 0
                    ? "The agent runs as root, so no connection of root is redirected. Run the agent as a user of its own."
                    : "Connections of the agent are not redirected (user \(user)).")
        }
        if sockets.users[22] != nil, !rules.openInboundPorts.contains(22) {
            rules.openInboundPorts.append(22)
            notes.append("Port 22 stays open for SSH.")
        }
    }

    /// Nil if the agent runs on another machine, or in another network namespace.
    private var agentPort: Int? {
        guard let base = try? self.api.client().base, let url = URL(string: base) else { return nil }
        return ["127.0.0.1", "localhost", "[::1]", "::1"].contains(url.host ?? "") ? url.port : nil
    }

    private func proxy() async throws -> TransparentRedirection? {
        guard let proxyID, !proxyID.isEmpty else { return nil }
        return try await TransparentRedirection(proxyID, EnvoyAgent(client: try self.api.client()))
    }
}
