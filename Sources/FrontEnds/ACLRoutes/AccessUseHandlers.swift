import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import NIOCore
import Protocol
import Registry
import Units

/// The record of used rights: what `serai acl dry-run` and `serai acl unused` ask.
enum AccessUseHandlers {
    /// How long another server may take to send its record.
    private static let timeLimit = Nanoseconds.seconds(5)
    private static let day: UInt64 = 86_400

    /// An agent reports to its server, or a server tells another one about tokens.
    static func report(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin else {
            throw APIError(403, "only agents and servers can use this route")
        }
        guard var report = AccessUseReport(bytes: [UInt8](request.body.readableBytesView)) else {
            throw APIError(400, "Request decode failed: not a record of used permissions")
        }
        let store = try self.store(api)
        // An agent can tell only about requests that arrived at it.
        for place in report.uses.indices where report.uses[place].accessor == nil { report.uses[place].node = node }
        store.merge(report, from: report.tokens == nil ? node : nil, at: self.now)
        return .bool(request, true)
    }

    /// The record of this server and its agents.
    static func own(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireReading(request)
        var report = try self.store(api).report(since: try self.since(request))
        if request.query.has("no-tokens") { report.tokens = nil }
        return APIResponse(content: .json, body: ByteBuffer(bytes: report.bytes))
    }

    /// What would be refused if `default_policy` were `deny`, by the records of all servers.
    static func dryRun(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireReading(request)
        let (all, missing) = try await self.everywhere(api, request, withTokens: false)
        let registry = try await api.view(.default).registry
        var trial = AccessTrial(registry, datacenter: api.cluster.identity.datacenter)
        let refusals = trial.refusals(all.uses)
        let silent = self.silent(in: registry, all.nodes ?? [:])
        let began: UInt64 = min(all.began ?? 0, self.now)
        let coversPeriod: Bool = began <= (try self.since(request))
        return .json(request, capacity: refusals.count * 256 + 256) { writer in
            writer.object { writer in
                writer.field("Rights", all.uses.count)
                writer.field("NotRecorded", all.lost)
                writer.field("RecordedSince", RFC3339.format(began * 1_000_000_000))
                writer.field("CoversPeriod", coversPeriod)
                writer.field("MissingServers", missing)
                writer.field("SilentNodes", silent)
                writer.array("Refusals", refusals) { $0.refusal($1, of: Self.services(of: $1.use.user, in: registry)) }
            }
        }
    }

    /// The tokens that nobody has used for some time.
    static func unused(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireReading(request)
        let text = request.query.first("days") ?? "90"
        guard let days = UInt64(text), days > 0, days <= 36_500 else {
            throw APIError(400, "Invalid days \"\(text)\": it must be a number from 1 to 36500")
        }
        let (all, missing) = try await self.everywhere(api, request, withTokens: true)
        let registry = try await api.view(.default).registry
        let tokens = all.tokens ?? TokenUses(since: self.now)
        let first = self.now - min(self.now, days * self.day)
        let unused = tokens.unused(among: registry.accessTokens().value, since: first)
        let silent = self.silent(in: registry, all.nodes ?? [:])
        return .json(request, capacity: unused.count * 200 + 256) { writer in
            writer.object { writer in
                writer.field("RecordedSince", RFC3339.format(tokens.completeSince * 1_000_000_000))
                writer.field("IsComplete", tokens.completeSince <= first && missing.isEmpty && silent.isEmpty)
                writer.field("MissingServers", missing)
                writer.field("SilentNodes", silent)
                writer.array("Tokens", unused) { writer, token in
                    writer.object { writer in
                        writer.field("AccessorID", token.id)
                        writer.field("Description", token.label)
                        writer.field("CreateTime", RFC3339.format(token.createTime))
                        writer.field(
                            "LastUse", tokens.hours[token.id].map { RFC3339.format($0 * 3_600_000_000_000) } ?? "")
                    }
                }
            }
        }
    }

    // MARK: - The records

    private static var now: UInt64 { SystemClock.wallTime() / 1_000_000_000 }

    private static func store(_ api: HTTPAPI) throws(APIError) -> AccessUseStore {
        if let uses = api.uses, let store = uses.store {
            uses.enter(at: self.now)
            return store
        }
        throw APIError(404, "This server records no used permissions (acl.record_uses)")
    }

    /// This is no use of a right: otherwise everybody who looks at the record would be in it.
    private static func requireReading(_ request: APIRequest) throws(APIError) {
        if !request.caller.permits(.read(.acl)) { throw APIError(request.caller.refusal(of: .read(.acl))) }
    }

    /// `?since=` is a duration, at most a day.
    private static func since(_ request: APIRequest) throws(APIError) -> UInt64 {
        let text = request.query.first("since") ?? "24h"
        guard let time = GoDuration.parse(text) else { throw APIError(400, "Invalid since \"\(text)\"") }
        return self.now - min(self.now, min(time.rawValue / 1_000_000_000, self.day))
    }

    /// The records of all servers, and the names of those that did not answer.
    /// - Parameter withTokens: false to spare the others the last uses of all tokens, which may not fit into a message.
    private static func everywhere(
        _ api: HTTPAPI, _ request: APIRequest, withTokens: Bool
    ) async throws(APIError) -> (all: AccessUseReport, missing: [String]) {
        var all = try self.store(api).report(since: try self.since(request))
        let question = api.question(
            "\(NodePath.accessUses)?since=\(request.query.first("since") ?? "24h")\(withTokens ? "" : "&no-tokens")",
            for: request)
        var missing: [String] = []
        for other in try await api.server.askOthers(question, timeout: self.timeLimit) {
            guard let body = other.answer?.body, let report = AccessUseReport(bytes: [UInt8](body)) else {
                missing.append(other.name)
                continue
            }
            all.uses += report.uses
            all.lost += report.lost
            // Only one server has the uses of an agent.
            all.began = max(all.began ?? 0, report.began ?? 0)
            if let tokens = report.tokens { all.tokens?.join(tokens, at: self.now) }
            all.nodes?.merge(report.nodes ?? [:]) { max($0, $1) }
        }
        return (all, missing)
    }

    /// Nodes with an agent that has reported nothing lately: it is away, or records nothing.
    private static func silent(in registry: Registry, _ nodes: [String: UInt64]) -> [String] {
        registry.allNodes().value.map(\.name).filter { name in
            (nodes[name] ?? 0) + 600 < self.now && registry.check(Registry.agentCheckID, onNode: name) != nil
        }
    }

    private static let mostServices = 5

    /// The services at the client's address, which probably sends the requests.
    private static func services(of user: AccessUser, in registry: Registry) -> [String] {
        if !user.accessor.isEmpty || user.interface != .http { return [] }
        let nodes = registry.allNodes().value.filter {
            user.address.isEmpty ? $0.name == user.node : $0.address == user.address
        }
        let services = nodes.flatMap { registry.nodeServices($0.name).value?.services.map(\.name) ?? [] }
        return Array(Set(services).subtracting(["consul"]).sorted().prefix(self.mostServices))
    }
}

extension JSONWriter {
    fileprivate mutating func refusal(_ refusal: AccessTrial.Refusal, of services: [String]) {
        let row = AccessUseRow(refusal.use, count: refusal.count, last: refusal.last)
        self.object { writer in
            writer.field("AccessorID", row.accessor ?? "")
            writer.field("Description", refusal.label)
            writer.field("Way", row.way ?? "")
            writer.field("Node", row.node ?? "")
            writer.field("Address", row.address ?? "")
            writer.field("Services", services)
            writer.field("Resource", row.resource)
            writer.field("Access", row.access)
            writer.field("Match", row.match ?? "")
            writer.field("Name", row.name ?? "")
            writer.field("IsJoined", row.isJoined ?? false)
            writer.field("Count", row.count)
            writer.field("Last", RFC3339.format(row.last * 1_000_000_000))
        }
    }
}
