import APIClient
import NIOCore

/// The questions that the sidecar has for its Envoy.
public struct EnvoyAdmin: Sendable {
    private let client: any AgentAPI

    public init(_ client: any AgentAPI) { self.client = client }

    /// Throws unless Envoy can pass calls. Its own `/ready` is not enough: after 15 s, Envoy starts without its certificates.
    public func demandReadiness(ports: [Int]) async throws {
        let numbers: [String: Int] = try await self.statistics("^(listener_manager|sds)[.]")
        guard numbers["listener_manager.workers_started"] == 1,
            numbers["listener_manager.total_listeners_warming", default: 0] == 0
        else { throw SidecarFailure("Envoy waits for its configuration") }
        let late: String = ".init_fetch_timeout"
        for (name, count) in numbers where count > 0 && name.hasSuffix(late) {
            let updates: Int = numbers["\(name.dropLast(late.count)).update_success"] ?? 0
            if updates == 0 { throw SidecarFailure("Envoy waits for its certificates") }
        }
        let listeners: [Substring] = try await self.lines(.GET, "/listeners")
        for port in ports where !listeners.contains(where: { $0.hasSuffix(":\(port)") }) {
            throw SidecarFailure("Envoy does not listen on port \(port)")
        }
    }

    /// Envoy accepts no more connections. This returns when the open ones have ended.
    func drain() async throws {
        _ = try await self.lines(.POST, "/drain_listeners")
        while true {
            let open: [String: Int] = try await self.statistics("^listener[.].*downstream_cx_active$")
            if open.allSatisfy({ $0.value == 0 || $0.key.hasPrefix("listener.admin.") }) { return }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    private func statistics(_ filter: String) async throws -> [String: Int] {
        var numbers: [String: Int] = [:]
        for line in try await self.lines(.GET, "/stats", query: [("filter", filter)]) {
            guard let colon: String.Index = line.lastIndex(of: ":") else { continue }
            numbers[String(line[..<colon])] = Int(line[colon...].dropFirst(2))
        }
        return numbers
    }

    private func lines(_ method: HTTPVerb, _ path: String, query: [(String, String?)] = []) async throws -> [Substring]
    {
        let reply: AgentReply = try await self.client.demand(
            method, path, query: query, timeout: .seconds(1), failing: "Envoy refuses \(path)")
        return reply.text.split(separator: "\n")
    }
}
