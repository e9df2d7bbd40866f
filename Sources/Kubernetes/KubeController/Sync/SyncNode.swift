import APIClient
import JSON
import KubeMapping
import NIOCore
import Units

enum SyncFailure: Error, Equatable, CustomStringConvertible {
    case foreignNode(String)
    case lostNode(String)
    case unknownCluster
    case refused(String)

    var description: String {
        switch self {
        case .foreignNode(let name):
            "the node \(name) in the catalog belongs to another cluster, so nothing is synced. "
                + "Choose another clusterName. If that cluster is gone, deregister the node or wait for its TTL"
        case .lostNode(let name): "the node \(name) was removed from the catalog, or replaced"
        case .unknownCluster: "the namespace kube-system is missing"
        case .refused(let reason): reason
        }
    }
}

/// The requests about the one node of the catalog that a Kubernetes owns.
struct SyncNode: Sendable {
    private static let ownerKey: String = "k8s-cluster-uid"
    /// `serai doctor` reports a node with this key.
    private static let problemsKey: String = "sync-problems"
    private static let address: String = "127.0.0.1"
    private static let timeout: TimeAmount = .seconds(10)

    let name: String
    let ttl: Nanoseconds
    let serai: any AgentAPI
    /// The uid of `kube-system`. Nil until the API server has told it.
    var owner: String?

    /// A UUID that follows from the owner and the name.
    private var id: String {
        var seed: UInt64 = 0
        for byte in "\(self.owner ?? "")/\(self.name)".utf8 { seed = SplitMix64.scrambled(seed ^ UInt64(byte)) }
        var random = SplitMix64(seed: seed)
        var id: String = ""
        for place in 0..<36 { id += [8, 13, 18, 23].contains(place) ? "-" : String(random.next() % 16, radix: 16) }
        return id
    }

    private func get(_ route: String, _ name: String = "", filter: String? = nil) async throws -> AgentReply {
        let query: [(String, String?)] = filter == nil ? [] : [("filter", filter)]
        return try await self.serai.demand(
            .GET, route + PercentEncoding.of(name), query: query, timeout: Self.timeout, failing: "GET \(route)")
    }

    private func put(_ path: String, _ body: JSONValue?) async throws -> AgentReply {
        try await self.serai.send(.PUT, path, body: body?.encoded(), timeout: Self.timeout)
    }

    private static func operation(_ verb: String, node: [String: JSONValue]) -> JSONValue {
        JSONValue(["Node": JSONValue(["Verb": JSONValue.string(verb), "Node": JSONValue(node)])])
    }

    // MARK: The node

    /// The node without its services, or null. The index is that of all nodes and services.
    private func row() async throws -> (node: JSONValue, index: UInt64) {
        let reply: AgentReply = try await self.get("/v1/catalog/node-services/", self.name, filter: #"ID == """#)
        return (try JSONValue.parse(reply.body)["Node"], reply.index)
    }

    private func isOwn(_ node: JSONValue) -> Bool {
        guard let mark = node["Meta"][Self.ownerKey].text else { return node["ID"].text == self.id }
        return mark == self.owner
    }

    /// The sessions behind TTLs.
    private func sessions() async throws -> [JSONValue] {
        let reply: AgentReply = try await self.get("/v1/session/node/", self.name)
        return try JSONValue.parse(reply.body).elements.filter { $0["Name"].text == "registration" }
    }

    /// Throws if the catalog does not respond.
    func probe() async throws { _ = try await self.sessions() }

    /// Creates or repairs the node.
    /// - Parameter problems: nil keeps those that the node has.
    /// - Returns: true if the node is new.
    func claim(problems: String?) async throws -> Bool {
        let found: JSONValue = try await self.row().node
        guard found.isNull || self.isOwn(found) else { throw SyncFailure.foreignNode(self.name) }
        var meta: [String: String] = ["external-source": "kubernetes", Self.ownerKey: self.owner ?? ""]
        if let text = problems ?? found["Meta"][Self.problemsKey].text, !text.isEmpty { meta[Self.problemsKey] = text }
        var node: [String: JSONValue] = [
            "ID": .string(self.id), "Node": .string(self.name), "Address": .string(Self.address),
        ]
        if found["Meta"].texts != meta || node.contains(where: { found[$0.key] != $0.value }) {
            // Only one of two clusters wins a comparison. A transaction keeps the TTL.
            node["Meta"] = JSONValue(texts: meta)
            node["ModifyIndex"] = found.isNull ? JSONValue(integer: 0) : found["ModifyIndex"]
            try await self.put("/v1/txn", .array([Self.operation("cas", node: node)])).demandSuccess(mostBytes: 1024)
        }
        let ttl: JSONValue = .string(GoDuration.format(self.ttl))
        let sessions: [JSONValue] = try await self.sessions()
        if !sessions.contains(where: { $0["TTL"] == ttl }) {
            let lease: [String: JSONValue] = ["Node": .string(self.name), "SkipNodeUpdate": .bool(true), "TTL": ttl]
            try await self.put("/v1/catalog/register", JSONValue(lease)).demandSuccess(mostBytes: 1024)
        }
        return found.isNull
    }

    /// Renews the TTL by its session, which needs no entry in the log. It does so for an unknown owner too, because a
    /// replica may start while the API server is away.
    func renew() async throws {
        let found: JSONValue = try await self.row().node
        guard !found.isNull, self.owner == nil || self.isOwn(found) else { return }
        for session in try await self.sessions() {
            let reply: AgentReply = try await self.put("/v1/session/renew/\(session["ID"].text ?? "")", nil)
            if reply.status != 404 { try reply.demandSuccess(mostBytes: 1024) }
        }
    }

    // MARK: Its instances

    /// They stay the same while nothing in the catalog changes.
    func indexes() async throws -> [UInt64] {
        let checks: AgentReply = try await self.get("/v1/health/node/", self.name, filter: #"CheckID == """#)
        return [try await self.row().index, checks.index]
    }

    func rows() async throws -> SyncedRows {
        var rows = SyncedRows()
        var reader = JSONReader(try await self.get("/v1/catalog/node-services/", self.name).body)
        guard try reader.token() == .object else { throw SyncFailure.lostNode(self.name) }
        var isFirst: Bool = true
        while try reader.hasField(isFirst: isFirst), try reader.name() != "Services" {
            isFirst = false
            _ = try reader.value(maximumDepth: JSONLimit.answerDepth)
        }
        try await self.readList(&reader) { rows.add(service: $0) }
        reader = JSONReader(try await self.get("/v1/health/node/", self.name).body)
        try await self.readList(&reader) { rows.add(check: $0) }
        return rows
    }

    /// Lets other tasks run in between, because a pod may have only one thread for them.
    private func readList(_ reader: inout JSONReader, _ take: (JSONValue) -> Void) async throws {
        guard try reader.token() == .array else { throw SyncFailure.lostNode(self.name) }
        var count: Int = 0
        while try reader.hasElement(isFirst: count == 0) {
            take(try reader.value(maximumDepth: JSONLimit.answerDepth))
            count += 1
            try Task.checkCancellation()
            if count.isMultiple(of: 16) { await Task.yield() }
        }
    }

    /// For each claim, whether a machine or another namespace has the name. Clusters share the names of a namespace.
    func areTaken(_ claims: [SyncState.Claim]) async throws -> [Bool] {
        let elsewhere: String = "Node != \(self.name.debugDescription)"
        var names: Set<String>?
        if claims.count > 4 {
            let reply: AgentReply = try await self.get("/v1/catalog/services", filter: elsewhere)
            names = Set(try JSONValue.parse(reply.body).fields.keys.map(\.asciiLowercased))
        }
        var verdicts: [Bool] = Array(repeating: false, count: claims.count)
        for (place, claim) in claims.enumerated() where names?.contains(claim.name) != false {
            let strangers: [String] = [SyncedInstance.namespaceKey, PodInstance.namespaceKey].map {
                #" and ServiceMeta["\#($0)"] != "\#(claim.namespace)""#
            }
            let filter: String = elsewhere + strangers.joined()
            var reader = JSONReader(try await self.get("/v1/catalog/service/", claim.name, filter: filter).body)
            if try reader.token() == .array { verdicts[place] = try reader.hasElement(isFirst: true) }
        }
        return verdicts
    }

    /// A refusal without reasons means that fewer writes may succeed. After an error, the outcome is unknown.
    func apply(_ writes: [SyncWrite]) async throws -> SyncState.Outcome {
        // The first operation fails if the node is no longer ours.
        var operations: [JSONValue] = [
            Self.operation("get", node: ["ID": .string(self.id), "Node": .string(self.name)])
        ]
        var positions: [Int64: Int] = [:]
        for (position, write) in writes.enumerated() {
            for operation in write.operations(on: self.name) {
                positions[Int64(operations.count)] = position
                operations.append(operation)
            }
        }
        let reply: AgentReply = try await self.put("/v1/txn", .array(operations))
        if reply.status == 400 || reply.status == 413 { return .refused(writes.count == 1 ? [0: reply.text] : [:]) }
        var reasons: [Int: String] = [:]
        if reply.status == 409 {
            for error in try JSONValue.parse(reply.body)["Errors"].elements.reversed() {
                guard let position = positions[error["OpIndex"].integer ?? 0] else {
                    throw SyncFailure.lostNode(self.name)
                }
                reasons[position] = error["What"].text
            }
        }
        if !reasons.isEmpty { return .refused(reasons) }
        try reply.demandSuccess(mostBytes: 1024)
        return .written
    }
}
