import AccessPolicy
import ClusterAPI
import ConsulImport
import FoundationEssentials
import HTTPAPI
import JSON
import MeshPolicy
import NIOCore
import NIOPosix
import PreparedQueries
import Protocol
import Registry
import Synchronization
import Units

/// The routes of `serai migrate`, and those at which nodes ask servers about a migration.
public struct MigrationRoutes: Sendable {
    /// Nil on a client agent, which forwards these requests.
    private let migration: ServerMigration?

    public init(_ migration: ServerMigration?) { self.migration = migration }

    public var all: [Route] {
        [
            Route(.get, "/v1/operator/migration", self.status, of: .operator, needs: .single(.read, .operator)),
            Route(.put, "/v1/operator/migration", self.start, of: .operator, needs: .single(.write, .acl)),
            Route(.put, "/v1/operator/migration/finish", self.finish, of: .operator, needs: .single(.write, .acl)),
            Route(.put, "/v1/operator/migration/token", self.replaceToken, of: .operator, needs: .free),
            Route(.get, MigrationPath.phase, self.phase, of: .status, needs: .free, audit: .internalCall),
            self.forServers(MigrationPath.copy) { migration, _, _ in
                await migration.state.withLock { $0.mirror }?.catchUp(within: .seconds(4))
                return true
            },
            self.forServers(MigrationPath.active) { migration, request, api in
                if request.query.has("settings") { return Self.settings(of: api) }
                return migration.isActive.load(ordering: .relaxed)
            },
            self.forServers(MigrationPath.writes) { migration, _, _ in await migration.passedWrites() },
            self.forServers(MigrationPath.status) { migration, request, _ in
                if request.query.has("new") { return await migration.statusOfNewCopy() }
                return await migration.status(isFresh: request.query.has("fresh"))
            },
        ]
    }

    var server: ServerMigration {
        get throws(APIError) {
            guard let migration else { throw APIError(ClusterError.notAServer) }
            return migration
        }
    }

    private func forServers(
        _ path: StaticString,
        _ answer: @escaping @Sendable (ServerMigration, APIRequest, HTTPAPI) async -> any Encodable
    ) -> Route {
        let handler: Route.Handler = { api, request async throws(APIError) in
            let status: PeerRaftStatus? = request.isFromAgent ? try? await api.server.raftStatus() : nil
            let members: [PeerMember] = status.map { $0.configuration.voters + $0.configuration.learners } ?? []
            guard members.contains(where: { NodeID($0.id).uuid == request.originID }) else {
                throw APIError(403, "only servers can use this route")
            }
            return Self.answer(await answer(try self.server, request, api))
        }
        return Route(
            .put, path, handler, of: .status, needs: .agents, answeredBy: .thisNodeAlsoForAgents, audit: .internalCall)
    }

    static func answer(_ value: some Encodable) -> APIResponse {
        let encoder: JSONEncoder = .init()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return APIResponse(content: .json, body: ByteBuffer(bytes: (try? encoder.encode(value)) ?? Data()))
    }

    static func body<Body: Decodable>(_ request: APIRequest) throws(APIError) -> Body {
        guard let body = try? JSONDecoder().decode(Body.self, from: Data(request.body.readableBytesView)) else {
            throw APIError(400, "Request decode failed: use the command serai migrate of the servers' version")
        }
        return body
    }

    /// This route says no more than the answers of other routes do.
    private func phase(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        // A server that lags may not know of the start yet. An agent would then stop standing in for Consul's.
        let registry: Registry = try await api.view(.default).registry
        let record: MigrationRecord? = try ServerMigration.readRecord(in: registry)
        if request.isOwnCallOfLink, let migration {
            let isForFinish: Bool = request.query.has("finish")
            let standing: ConsulFederation.Standing = await migration.standing(of: record, isForFinish: isForFinish)
            return Self.answer(standing)
        }
        let node: Node? = request.origin.flatMap { registry.node(named: $0).value }
        let isReachable: Bool = self.migration?.state.withLock { $0.isReachable } ?? true
        let isFollowed: Bool =
            record?.servers?.contains { $0.asciiLowercased == request.origin?.asciiLowercased } ?? true
        var fields: [String: String] = [
            "Lease": node.flatMap { registry.check(Registry.agentCheckID, onNode: $0.name) } == nil ? "no" : "yes",
            "Followed": isFollowed ? "yes" : "no",
            "Copy": record?.outcome?.copyAgeMilliseconds != nil
                ? "promoted" : CopyStamp.document(in: registry) == nil ? "none" : "made",
            "Phase": record?.phase.rawValue ?? "none", "Finish": record?.finish == nil ? "none" : "asked",
            "Node": node == nil ? "unknown" : "known", "Consul": isReachable ? "reachable" : "away",
        ]
        if let federation = record?.federation {
            fields["Primary"] = federation.primary
            if request.query.has("others"), let migration {
                let news: [String: String] = await migration.news(of: federation)
                fields.merge(news) { $1 }
            }
        }
        return Self.answer(fields)
    }

    private func status(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        _ = try ServerMigration.readRecord(in: try await api.view(.default).registry)
        let isFresh: Bool = request.query.has("fresh")
        let question: PeerHTTPRequest = MigrationPath.request("PUT", MigrationPath.status, isFresh ? "?fresh" : "")
        if let answer = try await self.server.askLeader(question, timeout: .seconds(8)), answer.status == 200 {
            return api.decode(answer)
        }
        return Self.answer(try await self.server.status(isFresh: isFresh))
    }

    static func store(_ record: MigrationRecord, over index: UInt64, _ api: HTTPAPI, _ request: APIRequest)
        async throws(APIError)
    {
        let isWritten: Bool = try await api.write(request, needs: nil) { documents throws(ClusterError) in
            try await documents.put(record.document, ifModifiedAt: index)
        }
        if !isWritten { throw APIError(409, "the migration has changed meanwhile: try again") }
    }

    /// Begins a migration, or gives the running one other addresses and another token.
    private func start(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let wish: StartRequest = try Self.body(request)
        var registry: Registry = try await api.view(.default).registry
        if let primary = registry.primaryDatacenter {
            throw APIError(409, "this cluster is a secondary of \(primary): leave, migrate, and then join again")
        }
        var record: MigrationRecord = try ServerMigration.readRecord(in: registry) ?? MigrationRecord()
        guard record.phase == .following else {
            throw APIError(
                409, record.phase == .finished ? "the migration is finished" : "the migration is being finished")
        }
        let facts: ConsulFacts
        do throws(ConsulFailure) {
            facts = try await ConsulFacts(of: try ConsulClient(addresses: wish.addresses, access: wish.access))
        } catch {
            throw APIError(400, "on Serai's server \(api.cluster.identity.nodeName): \(error)")
        }
        var obstacles: [String] = facts.obstacles
        obstacles += try await self.lacking(facts.settings, api).obstacles
        // The leader changes the record with its first copy, which may have come while Consul was asked.
        let newest: Registry = try await api.view(.default).registry
        if record.modifyIndex > 0, let changed = MigrationRecord(in: newest), changed.phase == .following {
            (registry, record) = (newest, changed)
        }
        if record.modifyIndex == 0 {
            obstacles += Self.obstaclesToFirstStart(facts, registry)
        } else {
            record.mayGoBack = true
        }
        guard obstacles.isEmpty else { throw APIError(409, obstacles.joined(separator: "\n")) }
        record.addresses = wish.addresses
        record.servers = facts.servers
        record.settings = facts.settings
        // A migration that began alone stays alone, unless its operator links the cluster.
        if record.modifyIndex == 0 || record.federation != nil || registry.hasLinksDocument {
            // Finished datacenters may have left Consul, and still send their writes here.
            record.federation = facts.federation ?? record.federation
        }
        record.federation?.others = facts.otherDatacenters.sorted()
        // A secondary that now stands alone must not wait for its former primary.
        if facts.otherDatacenters.isEmpty { record.federation?.primary = facts.datacenter }
        do { record.sealedAccess = try wish.access.sealed(try api.server.tokenSecrets) } catch {
            throw APIError(500, "\(error)")
        }
        try await Self.store(record, over: MigrationRecord.found(in: registry).value?.modifyIndex ?? 0, api, request)
        return .empty
    }

    /// Replaces a token that Consul refuses. The copy stands still then, so Serai can't know a new one. Consul vouches for it
    /// instead, at the addresses and with the TLS settings of the record.
    private func replaceToken(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let given: ConsulAccess = try Self.body(request)
        let server: ServerMigration = try self.server
        guard var record = MigrationRecord(in: try await api.view(.default).registry), record.phase == .following,
            let access = try await APIError.converting(
                await server.access(replacingRefusedTokenBy: given.token, in: record))
        else { throw APIError(403, "only a management token of Consul can replace a token that Consul refuses") }
        do { record.sealedAccess = try access.sealed(server.cluster.tokenSecrets) } catch { throw APIError(error) }
        record.mayGoBack = true
        try await Self.store(record, over: record.modifyIndex, api, request)
        return .empty
    }

    /// This server's values for `ConsulSettings.lacking`.
    private static func settings(of api: HTTPAPI) -> [String: String] {
        var own: [String: String] = ConsulSettings.basics(
            datacenter: api.cluster.identity.datacenter, policy: api.callers.isEnabled ? api.defaultPolicy : nil,
            intention: api.settings.intentionFallback.rawValue)
        own["acl.enable_key_list_policy"] = "\(api.settings.listsKeysByRight)"
        own["http_config.block_endpoints"] = ConsulSettings.hcl(.array(api.settings.blockedPaths.map { .string($0) }))
        if api.settings.mayWrite != nil { own["http_config.allow_write_http_from"] = "" }
        return own
    }

    /// Each server decides about access by its own settings.
    /// - Returns: also the names of the servers that have not told them.
    func lacking(_ wanted: ConsulSettings, _ api: HTTPAPI) async throws(APIError) -> (
        obstacles: [String], unchecked: [String]
    ) {
        var all: [String: [String: String]] = [api.cluster.identity.nodeName: Self.settings(of: api)]
        let others: [OtherServer] = try await self.server.cluster.askOthers(
            MigrationPath.request("PUT", MigrationPath.active, "?settings"), timeout: .seconds(5))
        for other in others {
            all[other.name] = other.answer.flatMap { try? JSONDecoder().decode([String: String].self, from: $0.body) }
        }
        var servers: [String: [String]] = [:]
        for (name, own) in all {
            let lines: [String] = ConsulSettings.file(of: wanted.lacking(in: own))
            if !lines.isEmpty { servers[lines.joined(separator: ", "), default: []].append(name) }
        }
        return (
            servers.map { "Serai's servers need Consul's settings, on \(listing($0.value)): \($0.key)" }.sorted(),
            others.map(\.name).filter { all[$0] == nil }.sorted()
        )
    }

    private static func obstaclesToFirstStart(_ facts: ConsulFacts, _ registry: Registry) -> [String] {
        var found: [String] = facts.refusals
        let nodes: [Node] = registry.allNodes().value
        let twins: [String] = nodes.map(\.name).filter { facts.members[ConsulNode.key($0)] != nil }
        if !twins.isEmpty {
            found.append("Both clusters have nodes with these names: \(listing(twins)). Rename those of Serai")
        }
        // Each cluster would remove the nodes of the other one from Consul.
        if !facts.nodesOfSerai.isEmpty {
            found.append(
                "Another cluster of Serai has registered these nodes in Consul: \(listing(facts.nodesOfSerai)). "
                    + "Return its machines, switch it off, and deregister its nodes in Consul")
        }
        let kinds: [String] = ConfigEntry.Kind.allCases.map(\.rawValue) + [PreparedQuery.kind]
        let counts: [(String, Int)] = [
            ("keys", registry.kvCount), ("sessions", registry.allSessions().value.count),
            ("config entries or queries", kinds.reduce(0) { $0 + registry.documents($1).value.count }),
            ("nodes without an agent", nodes.count { registry.check(Registry.agentCheckID, onNode: $0.name) == nil }),
        ]
        let rows: [String] = counts.filter { $0.1 > 0 }.map { "\($0.0): \($0.1)" }
        if !rows.isEmpty {
            found.append(
                "Consul's data would replace what Serai has (\(rows.joined(separator: ", "))). Begin with a new cluster"
            )
        }
        return found
    }
}

extension ServerMigration {
    /// Only the leader knows the whole status.
    /// - Parameter isFresh: copies first, so that the comparison is that of this moment.
    func status(isFresh: Bool) async -> MigrationStatus {
        let mirror: Mirror? = self.state.withLock { $0.mirror }
        if isFresh { await mirror?.catchUp(within: .seconds(4)) }
        var status: MigrationStatus = .init()
        guard let record = self.cluster.currentView?.reading({ MigrationRecord(in: $0) }) else { return status }
        (status.phase, status.addresses) = (record.phase, record.addresses)
        status.primary = record.federation?.primary
        (status.finish, status.outcome) = (record.finish, record.outcome)
        if record.phase == .finished {
            status.comparisons = record.outcome?.comparisons ?? []
            return status
        }
        if let registry = self.cluster.currentView?.registry {
            do { status.recordsAgeMilliseconds = try CopyStamp.found(in: registry)?.ageMilliseconds } catch {
                status.troubles.append("can't tell the copy's age: \(error)")
            }
        }
        do { _ = try self.client(for: record) } catch { status.troubles += ["\(error). Run serai migrate start again"] }
        guard let mirror else { return status }
        let base: MigrationStatus = status
        let described: MigrationStatus? = try? await NIOThreadPool.singleton.runIfActive {
            var status: MigrationStatus = base
            mirror.describe(in: &status)
            return status
        }
        return described ?? base
    }
}
