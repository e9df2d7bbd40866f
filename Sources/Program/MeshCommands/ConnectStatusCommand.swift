import APIAnswers
import APIClient
import ArgumentParser
import NIOCore
import Terminal
import Units

struct ConnectStatus: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Shows the proxies that the agent configures, and what keeps them from working")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        try await self.api.demandOwnDatacenter()
        let client = try self.api.client()
        let answer = try await client.demand(
            .GET, "/v1/agent/connect/proxies", query: Listing.query(self.api, [("refused", nil)]),
            failing: "Error querying proxies")
        if self.api.format == .json { return Output.line(answer.text) }
        let proxies = try answer.decoded([ProxyStatus].self)
        for line in await AuthorityReport.lines(from: client) { Output.line(line) }
        var services: [String: [String]?]?
        if proxies.contains(where: { !$0.Unreachable.isEmpty }) {
            services = try? await client.send(
                .GET, "/v1/catalog/services", query: [("stale", nil)], timeout: .seconds(1)
            )
            .decoded([String: [String]?].self)
        }
        Self.show(proxies, services: Set(services?.keys.map(\.asciiLowercased) ?? []))
        let known: [FailingRow]? = await client.failingCalls()
        if known == nil { Output.line("Note: \(FailingRow.unknown)") }
        let failing: [FailingRow] = known ?? []
        for one in failing.prefix(20) { Output.line("Failing now: \(one.sentence.printable)") }
        if failing.count > 20 { Output.line("So are \(failing.count - 20) more pairs. serai connect calls lists all.") }
        await client.warnOfOutdatedProxies(of: "*", isAfterWrite: false)
    }

    /// - Parameter services: the names in the catalog, in lower case.
    private static func show(_ proxies: [ProxyStatus], services: Set<String>) {
        if proxies.isEmpty { return Output.line("No Envoy is connected to this agent.") }
        let types = ["clusters", "endpoints", "listeners", "routes", "secrets"]
        var rows = [
            ["Proxy", "Envoy", "Since", "Last response"] + types.map { $0.prefix(1).uppercased() + $0.dropFirst() }
        ]
        for proxy in proxies {
            let answer = proxy.Connected ? proxy.LastAnswer : "refused"
            let other: [String] = proxy.BuiltIn == true ? ["built-in", "-", "connected"] : ["-", "-", "not connected"]
            let stream: [String] = proxy.isAbsent ? other : [proxy.Envoy, proxy.Since, answer]
            let start: [String] = [proxy.ProxyID] + stream
            rows.append(
                start
                    + types.map { type in
                        guard let resources = proxy.Resources.first(where: { $0.Type == type }) else { return "-" }
                        return "\(resources.Accepted)/\(resources.Wanted)" + (resources.Waiting ? " …" : "")
                    })
        }
        Output.line(Output.table(rows))
        for proxy in proxies {
            for problem in proxy.Problems {
                Output.line("\(proxy.ProxyID.isEmpty ? "A proxy without an id" : proxy.ProxyID): \(problem.Text)")
            }
            if EnvoyVersion.joinsHeaders(proxy.Envoy) {
                Output.line(
                    "\(proxy.ProxyID) runs Envoy \(proxy.Envoy). A client that sends a header twice can bypass a rule that denies "
                        + "one of its values. Later versions of Envoy check each value.")
            }
            if proxy.DrainsAtDeny == true {
                Output.line(
                    "\(proxy.ProxyID) runs no Wasm filter. So a deny ends the streams of all callers, and only after Envoy's drain "
                        + "time. Start Envoy 1.38 or later with a new bootstrap, and without LimitAS or MemoryDenyWriteExecute."
                )
            }
            for upstream in Set(proxy.Unreachable.map { Self.upstream($0, among: services) }).sorted() {
                Output.line(
                    "\(proxy.ProxyID) has the upstream \(upstream), which has no healthy instance in the mesh"
                )
            }
            for resources in proxy.Resources {
                for refusal in resources.Refusals {
                    Output.line("\(proxy.ProxyID) refused \(refusal.Name) (\(resources.Type)): \(refusal.Reason)")
                }
            }
        }
        let absent = proxies.filter { $0.isAbsent && $0.BuiltIn != true }.map(\.ProxyID).joined(separator: ", ")
        if !absent.isEmpty {
            Output.line(
                "No Envoy is connected for \(absent). Start it, or "
                    + "read its log: it may have the wrong address or CA for the agent's gRPC port.")
        }
    }

    /// For example `api`, or `api (subset v1)` for the cluster `v1.api.default.dc1.internal.…`.
    private static func upstream(_ cluster: String, among services: Set<String>) -> String {
        let name = cluster.split(separator: "~").last ?? ""
        let labels = name.split(separator: ".")
        if labels.count == 6, labels[3] == "external" { return "\(labels[0]) (peer \(labels[2]))" }
        // Without a subset, there are six labels. The name of a service may have dots, too.
        guard labels.count > 6 else { return String(labels.first ?? "") }
        if case let whole = labels.dropLast(5).joined(separator: "."), services.contains(whole) { return whole }
        return "\(labels[1]) (subset \(labels[0]))"
    }
}
