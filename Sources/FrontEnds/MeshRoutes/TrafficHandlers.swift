import APIAnswers
import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import NIOCore
import Protocol
import Registry
import Synchronization
import Units

/// `/v1/internal/traffic`, a route of our own: who calls whom in the mesh, how often, and how much of it fails.
public struct TrafficHandlers: Sendable {
    private let mesh: any MeshAPI

    public init(mesh: any MeshAPI) { self.mesh = mesh }

    private static let day: UInt64 = 86_400

    private static var now: UInt64 { SystemClock.wallTime() / 1_000_000_000 }

    private func store() throws(APIError) -> TrafficStore {
        guard let store = self.mesh.traffic else { throw APIError(404, "only servers know the traffic") }
        return store
    }

    /// An agent reports what it has counted since its last report.
    func report(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent else { throw APIError(403, "only agents can use this route") }
        guard let report = TrafficReport(bytes: request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not a report of traffic")
        }
        try self.store().record(report.traffic, at: Self.now)
        return .bool(request, true)
    }

    /// With `?subsets`, a pair has one row for each subset of its destination. `?plain` adds the connections without
    /// mutual TLS, with an empty source.
    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let text = request.query.first("since") ?? "24h"
        guard let time = GoDuration.parse(text), time.rawValue >= 1_000_000_000 else {
            throw APIError(400, "Invalid since \"\(text)\": it must be a duration such as 5m, at most 24h")
        }
        let seconds = min(time.rawValue / 1_000_000_000, Self.day)
        let (all, missing) =
            try request.flag("here") == true
            ? (try self.store().traffic(ofLast: seconds, at: Self.now), [])
            : try await self.everywhere(api, request, seconds: seconds)
        let sums: Traffic = try request.flag("subsets") == true ? all : all.withoutSubsets
        let showsPlain: Bool = try request.flag("plain") == true
        let seen: Traffic = sums.filter { pair, _ in
            (pair.isPlain ? showsPlain : request.caller.permits(.read(.service, pair.source)))
                && request.caller.permits(.read(.service, pair.destination))
        }
        return .json(request, encoding: TrafficList(seen, seconds: seconds, missing: missing))
    }

    /// Each server knows the traffic of the agents that use it. Servers that do not answer are `missing`.
    public func everywhere(
        _ api: HTTPAPI, _ request: APIRequest, seconds: UInt64
    ) async throws(APIError) -> (traffic: Traffic, missing: [String]) {
        let question = api.question("\(NodePath.traffic)?here&subsets&plain&since=\(seconds)s", for: request)
        var traffic = try self.store().traffic(ofLast: seconds, at: Self.now)
        var missing: [String] = []
        for other in try await api.server.askOthers(question, timeout: .seconds(2)) {
            if let report = other.answer.flatMap({ TrafficReport(bytes: $0.body) }) {
                traffic.add(report.traffic)
            } else {
                missing.append(other.name)
            }
        }
        return (traffic, missing)
    }
}
