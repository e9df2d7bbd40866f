import APIAnswers
import APIClient
import ArgumentParser
import NIOCore
import Terminal
import Units

struct ConnectCARotate: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "rotate", abstract: "Gives the built-in CA a new root",
        discussion: """
            The old root stays trusted, and no call fails. It needs operator:write. For a root of your own or in Vault, use \
            set-config.
            """)
    @Flag(
        name: .customLong("new-trust-domain"),
        help: "Also change the trust domain, and trust no old root. New connections can fail for a few seconds.")
    var changesDomain: Bool = false
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        try await self.api.client().rotateRoot(changingDomain: self.changesDomain)
        self.api.showDone(self.changesDomain ? "The mesh has a new trust domain." : "The mesh has a new root.")
    }
}

struct ConnectCADistrust: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "distrust", abstract: "Ends the trust in all roots but the active one",
        discussion: """
            Use it after a leak. It waits until the proxies of all datacenters have certificates under the active root, names \
            those that may not, and then goes on. Their new connections fail until they have one. Open connections stay. It \
            needs operator:write.

            A removed datacenter can sign under the active root. This ends that:

              serai connect ca distrust -rotate

            Exit status: 0 when it is done, 2 if the change has not reached a datacenter or peer, 1 for an error.
            """)
    @Flag(name: .customLong("rotate"), help: "Create a new root first.") var rotates: Bool = false
    @Flag(name: .customLong("dry-run"), help: "Only name the proxies that may depend on an old root.")
    var isDry: Bool = false
    @Option(name: .customLong("wait"), help: .init("Wait at most this long, up to 1h.", valueName: "duration"))
    var wait: String = "45s"
    @OptionGroup(title: "HTTP API") var api: APIOptions

    private struct Report: Encodable {
        var Roots: [String]
        /// In words.
        var Dependents: [String]
        var Distrusted: Bool = false
        var Warning: String?
    }

    func run() async throws {
        guard let time = GoDuration.parse(self.wait), time <= .seconds(3_600) else {
            throw CommandFailure("Error! -wait must be a duration up to 1h, not \(self.wait)")
        }
        if self.rotates, self.isDry { throw CommandFailure("Error! -dry-run can't be used with -rotate") }
        let client: APIClient = try self.api.client()
        if self.rotates { try await client.rotateRoot(changingDomain: false) }
        var report: Report = try await self.report(client, until: .now + .nanoseconds(self.isDry ? 0 : time.rawValue))
        if self.api.format != .json { self.show(report) }
        if !self.isDry, !report.Roots.isEmpty {
            _ = try await client.demand(.DELETE, Self.path, failing: "Error removing the old roots")
            report.Distrusted = true
        }
        if !self.isDry { report.Warning = try await Self.laggards(client) }
        if self.api.format == .json { Output.line(try JSONText.indented(report)) }
        if let warning = report.Warning {
            throw CommandFailure(
                "These may still trust an old root: \(warning.printable). Check the link, and run this command again with a global token",
                code: 2)
        }
        if report.Distrusted, self.api.format != .json { Output.line("Only the active root is trusted now.") }
    }

    private static let path: String = "/v1/connect/ca/old-roots"

    private func report(_ client: APIClient, until end: ContinuousClock.Instant) async throws -> Report {
        var hasWaited: Bool = false
        while true {
            let report: Report = try await Self.look(client)
            let isFinal: Bool = report.Dependents.isEmpty || ContinuousClock.now >= end
            if !isFinal { Progress.show("Waiting for new certificates: \(report.Dependents.count) left") }
            // After the last signature, an agent needs a moment to give the certificate to its proxy.
            if !isFinal || hasWaited { try await Task.sleep(for: .seconds(1)) }
            if isFinal { return report }
            hasWaited = true
        }
    }

    private static func oldRoots(_ client: APIClient, in datacenter: String? = nil) async throws -> OldRoots {
        var client: APIClient = client
        client.datacenter = datacenter ?? client.datacenter
        return try await client.demand(.GET, Self.path, failing: "Error reading the old roots").decoded(OldRoots.self)
    }

    /// Asks each datacenter which roots it trusts, because a link that was cut a moment ago still looks fine.
    /// - Returns: nil if all trust only this one's active root, and all peers respond.
    private static func laggards(_ client: APIClient) async throws -> String? {
        let end: ContinuousClock.Instant = .now + .seconds(5)
        while true {
            let own: OldRoots = try await Self.oldRoots(client)
            if own.ActiveRoot.isEmpty { return nil }
            var (names, silentPeers): ([String], Int) = (own.Roots.isEmpty ? [] : ["this datacenter"], own.SilentPeers)
            for name in own.OtherDatacenters.sorted() {
                Progress.show("Asking \(name.printable)")
                let far: OldRoots? = try? await Self.oldRoots(client, in: name)
                if far?.Roots != [] || far?.ActiveRoot != own.ActiveRoot { names.append(name) }
                silentPeers += far?.SilentPeers ?? 0
            }
            if silentPeers > 0 { names.append("the peers that serai peering list shows as FAILING") }
            if names.isEmpty { return nil }
            if ContinuousClock.now >= end { return names.joined(separator: ", ") }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    private static func look(_ client: APIClient) async throws -> Report {
        let own: OldRoots = try await Self.oldRoots(client)
        var report: Report = .init(Roots: own.Roots, Dependents: own.dependents(in: ""))
        for name in own.OtherDatacenters.sorted() {
            guard let found = try? await Self.oldRoots(client, in: name) else {
                if !own.Roots.isEmpty { report.Dependents.append("all proxies in \(name), which can't be asked") }
                continue
            }
            report.Roots += found.Roots.filter { !report.Roots.contains($0) }
            report.Dependents += found.dependents(in: " in \(name)")
        }
        return report
    }

    private func show(_ report: Report) {
        if report.Roots.isEmpty { return Output.line("There is no old root. Add -rotate to end the active one.") }
        Output.line("Old roots: \(report.Roots.joined(separator: ", ").printable)")
        Output.line(report.Dependents.isEmpty ? "No proxy depends on them." : "These may still depend on them:")
        for line in report.Dependents { Output.line("  " + line.printable) }
    }
}

extension OldRoots {
    fileprivate func dependents(in place: String) -> [String] {
        var lines: [String] = self.Datacenters.map { "the datacenter \($0), which has no new intermediate yet" }
        lines += self.Proxies.map { "the proxy of \($0.Service) on \($0.Node)\(place)" }
        if self.HiddenProxies > 0 { lines.append("\(self.HiddenProxies) proxies\(place) that this token may not see") }
        return lines
    }
}

extension APIClient {
    fileprivate func rotateRoot(changingDomain: Bool) async throws {
        let reply: AgentReply = try await self.demand(
            .PUT, "/v1/connect/ca/rotate", query: changingDomain ? [("new-trust-domain", "true")] : [],
            failing: "Error creating a new root")
        reply.showWarning()
    }
}
