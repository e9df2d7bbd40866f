import APIAnswers
import APIClient
import LocalAgent
import NIOCore
import Terminal
import Units

extension APIClient {
    /// Names the proxies that lack the newest intentions of a service, on standard error. It waits up to 2 s for those that may
    /// still get them, and as long again for other datacenters.
    /// - Parameters:
    ///   - destination: a service, or `*`.
    ///   - isAfterWrite: true to ask the linked datacenters too, and to warn if there is no response.
    public func warnOfOutdatedProxies(of destination: String, isAfterWrite: Bool = true) async {
        let (own, warnings): (OutdatedProxies?, [String]) = await self.outdatedProxies(of: destination, stamp: nil)
        if own == nil, !isAfterWrite { return }
        for warning in warnings { Output.error("Warning: \(warning.printable)") }
        guard let own, isAfterWrite else { return }
        await withTaskGroup(of: [String].self) { group in
            for datacenter in own.OtherDatacenters {
                group.addTask {
                    var client: APIClient = self
                    client.datacenter = datacenter
                    return await client.outdatedProxies(of: destination, stamp: own.Stamp).warnings
                        .map { "datacenter \(datacenter): \($0)" }
                }
            }
            for await found in group { for warning in found { Output.error("Warning: \(warning.printable)") } }
        }
    }

    /// - Parameter stamp: of the intentions that the datacenter should have.
    private func outdatedProxies(
        of destination: String, stamp: String?
    ) async -> (found: OutdatedProxies?, warnings: [String]) {
        let end: ContinuousClock.Instant = .now + .seconds(2)
        var pause: Duration = .milliseconds(15)
        while true {
            let reply: AgentReply? = try? await self.send(
                .GET, "/v1/connect/outdated-proxies", query: [("destination", destination)], timeout: .seconds(2))
            // Consul lacks the route.
            if reply?.status == 404 { return (nil, []) }
            guard let reply, reply.status == 200, let found = try? reply.decoded(OutdatedProxies.self),
                stamp == nil || found.Stamp != nil
            else {
                let cause: String =
                    reply?.status == 200 ? "the token may not read them there" : reply?.text ?? "no response"
                return (nil, ["it is unknown whether all proxies have the new intentions: \(cause)"])
            }
            let isCopied: Bool = stamp == nil || found.Stamp == stamp
            if isCopied && !found.Proxies.contains(where: \.Pending) || ContinuousClock.now >= end {
                return (
                    found, isCopied ? found.warnings : ["it has other intentions so far. Run serai datacenter list"]
                )
            }
            try? await Task.sleep(for: pause)
            pause = min(pause * 2, .milliseconds(250))
        }
    }
}

extension OutdatedProxies {
    fileprivate var warnings: [String] {
        let lines: [String] = self.Proxies.prefix(20).map { proxy -> String in
            let name: String = (proxy.ProxyID ?? "a proxy") + (proxy.Node.map { " on \($0)" } ?? "")
            return "\(name) may still enforce old intentions for \(proxy.Service): \(proxy.Reason.text)"
        }
        let more: Int = self.Proxies.count - lines.count
        return more == 0 ? lines : lines + ["so may \(more) more. GET /v1/connect/outdated-proxies lists all"]
    }
}
