import AccessPolicy
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import JSON
import NIOCore
import Protocol
import Registry
import Synchronization
import Units

// Passes requests on to Consul, with the caller's token.
//
// The record is read linearizably before a request and after it. Before, so that nothing goes to Consul once Serai is the owner.
// After, because this server may have been slow: a write counts only if it ended before the last copy began.
extension ServerMigration: Relay {
    private static var mostRequests: Int { 20_000 }

    /// True also if the record can't be read.
    public static func isUnderWay(in registry: Registry) -> Bool {
        do { return try Self.readRecord(in: registry).map { $0.phase != .finished } ?? false } catch { return true }
    }

    public func takes(_ route: Route) -> Bool { self.isActive.load(ordering: .relaxed) && RelayedRoute(route) != nil }

    public func answer(_ request: APIRequest, _ api: HTTPAPI) async throws(APIError) -> APIResponse? {
        guard let route = request.relayedRoute.flatMap({ RelayedRoute($0) }) else { return nil }
        let found: MigrationRecord?
        do throws(APIError) {
            found = try await self.record(.stale, api)
        } catch {
            // Without a known owner, services are still found, and the operator can choose one.
            let isAllowed: Bool =
                switch route {
                case .write, .read, .backup: false
                case .discovery: !request.query.has("consistent")
                case .restore: request.query.has("consul-is-lost")
                }
            if isAllowed, error == Self.unreadableRecord { return nil }
            var refusal: APIError = error
            if route == .restore { refusal.closes = true }
            throw refusal
        }
        guard let record = found else { return nil }
        defer { self.requests.subtract(1, ordering: .relaxed) }
        guard self.requests.add(1, ordering: .relaxed).newValue <= Self.mostRequests else {
            throw APIError(ClusterError.overloaded(leaderOnly: false))
        }
        if try request.needsMirror(route) { return nil }
        switch route {
        case .write: return try await self.write(request, api)
        case .read, .discovery: return try await self.read(request, route, api)
        case .backup: return try await self.backup(request, record, api)
        case .restore:
            // An election in Consul must not make a second owner. Only the operator knows that it is lost.
            if !self.state.withLock({ $0.isReachable }), request.query.has("consul-is-lost") { return nil }
            var refusal: APIError = .init(
                409,
                "Consul at \(record.addresses.joined(separator: ", ")) owns the data until serai migrate finish: restore there"
                    + ". If it is lost for good and no longer responds, add -consul-is-lost")
            refusal.closes = true
            throw refusal
        }
    }

    /// Nil if Serai is the owner.
    private func record(_ consistency: Consistency, _ api: HTTPAPI) async throws(APIError) -> MigrationRecord? {
        let view: ReadView
        do throws(ClusterError) {
            view = try await self.cluster.view(consistency, timeout: api.settings.writeTimeout)
        } catch {
            throw APIError(error)
        }
        let record: MigrationRecord? = try Self.readRecord(in: view.registry)
        return record?.phase == .finished ? nil : record
    }

    /// Waits while the record is in one of the phases.
    private func record(after phases: [MigrationPhase], _ api: HTTPAPI) async throws(APIError) -> MigrationRecord? {
        var record: MigrationRecord? = try await self.record(.default, api)
        let end: Instant = SystemClock.now() + api.settings.writeTimeout
        while let phase = record?.phase, phases.contains(phase) {
            guard SystemClock.now() < end, await pause(.milliseconds(10)) else {
                throw APIError(503, "Serai is taking over from Consul: try again", retryAfter: 1)
            }
            record = try await self.record(.stale, api)
        }
        return record
    }

    // MARK: - Writes

    private func write(_ request: APIRequest, _ api: HTTPAPI) async throws(APIError) -> APIResponse? {
        while let earlier = try await self.record(after: [.draining, .copying], api) {
            guard request.number == nil else {
                throw APIError(
                    400,
                    "Consul owns the data until serai migrate finish, and would apply a repeated write again: send it "
                        + "without Idempotency-Key, and through an agent of the servers' version")
            }
            if request.relayedRoute?.pattern.description == "/v1/catalog/register",
                (try? JSONFields(try request.json(), type: "").string("TTL"))?.isEmpty == false
            {
                throw APIError(
                    400, "Consul owns the data until serai migrate finish, and knows no TTL of a registration")
            }
            if request.relayedRoute?.pattern.description == "/v1/catalog/remove" {
                throw APIError(
                    409, "Consul owns the data until serai migrate finish: deregister the instance at its agent")
            }
            if request.hasIndexOfCopy {
                throw APIError(
                    409,
                    "Consul owns the config entries until the primary's serai migrate finish: read the index and write "
                        + "with ?dc=\(self.cluster.identity.datacenter)")
            }
            // The pause waits only briefly for counted writes, so this read comes before the count.
            await self.noteValue(before: request, earlier)
            // Count first: whoever begins the pause after the next read will wait for this write.
            self.state.withLock { $0.writesUnderWay += 1 }
            let answer: PeerHTTPResponse?
            do {
                defer { self.state.withLock { $0.writesUnderWay -= 1 } }
                guard let record = try await self.record(.default, api), record.phase == .following else { continue }
                answer = try await self.pass(write: request, record, api)
            }
            // Agents and proxies take tokens and intentions from the mirror. A client may use them at once.
            let isMirrored: Bool = ["/v1/acl/", "/v1/config", "/v1/connect/", "/v1/query"].contains {
                request.path.starts(with: $0.utf8)
            }
            if isMirrored, answer?.status == 200 { await self.catchUp() }
            return answer.map { api.decode($0) }
        }
        return nil
    }

    private func pass(write request: APIRequest, _ record: MigrationRecord, _ api: HTTPAPI) async throws(APIError)
        -> PeerHTTPResponse
    {
        self.note(record) { $0.add(request, nil) }
        request.notePassedOn()
        let answer: PeerHTTPResponse
        do throws(ConsulFailure) {
            switch request.relayedRoute?.pattern.description ?? "" {
            case "/v1/session/create": answer = try await self.createSession(request, record, api)
            case "/v1/config/*" where !request.query["cas"].isEmpty:
                answer = try await self.deleteUnchangedEntry(request, record, api)
            default:
                answer = try await self.send(
                    request, request.forwardedTarget, body: request.body, record, api,
                    timeout: api.settings.writeTimeout)
            }
        } catch {
            throw APIError(
                500, error.wasSent ? "outcome unknown: \(error)" : "\(error). It owns the data, so nothing was written")
        }
        self.note(record) { $0.add(request, answer) }
        let after: MigrationRecord?
        do throws(APIError) {
            after = try await self.record(after: [.copying], api)
        } catch {
            throw APIError(ClusterError.outcomeUnknown(error.text))
        }
        guard let after else {
            throw APIError(ClusterError.outcomeUnknown("Serai has taken over from Consul meanwhile"))
        }
        self.note(after) { $0.add(request, answer) }
        return answer
    }

    private func note(_ record: MigrationRecord, _ change: (inout PassedWrites) -> Void) {
        guard let id = record.finish?.id else { return }
        self.state.withLock { state in
            if state.passed.id != id { state.passed = (id, PassedWrites()) }
            change(&state.passed.writes)
        }
    }

    /// While a finish looks for clients that bypass Serai, a write must not cover their traces.
    private func noteValue(before request: APIRequest, _ record: MigrationRecord) async {
        guard record.finish != nil, request.path.starts(with: "/v1/kv/".utf8), !request.rest.isEmpty,
            !request.deletesTree
        else { return }
        let target: String = "/v1/kv/" + PercentEncoding.of(bytes: request.rest, keeping: "/")
        do {
            let found: PeerHTTPResponse = try await self.client(for: record).send("GET", target, timeout: .seconds(1))
            if found.status == 404 { return }
            guard found.status == 200 else { throw ConsulFailure("status \(found.status)") }
            let rows: JSONValue = try found.json
            self.note(record) { $0.add(rows, of: Array(request.rest)) }
        } catch {
            self.warn(cannot: "read a key before its write, so the finish may miss a direct writer", "\(error)")
        }
    }

    /// Consul before 1.11 ignores `?cas` in a deletion, and responds with `{}`. So the index is compared here first.
    private func deleteUnchangedEntry(
        _ request: APIRequest, _ record: MigrationRecord, _ api: HTTPAPI
    ) async throws(ConsulFailure) -> PeerHTTPResponse {
        let client: ConsulClient
        do { client = try self.client(for: record) } catch { throw ConsulFailure("\(error)", wasSent: false) }
        var answer: PeerHTTPResponse = try await client.send(
            "GET", "/v1/config/" + PercentEncoding.of(bytes: request.rest, keeping: "/") + "?consistent",
            token: Self.token(of: request, api), timeout: api.settings.writeTimeout)
        guard answer.status == 200 || answer.status == 404 else { return answer }
        let index: Int64? = answer.status == 200 ? try answer.json.fields["ModifyIndex"]?.integer : nil
        var isDeleted: Bool = false
        if let index, index == Int64(request.query["cas"]) {
            answer = try await self.send(
                request, request.forwardedTarget, body: request.body, record, api, timeout: api.settings.writeTimeout)
            guard answer.status == 200 else { return answer }
            isDeleted = answer.text != "false"
        }
        (answer.status, answer.body) = (200, .init("\(isDeleted)".utf8))
        return answer
    }

    /// A session belongs to the machine of its client, and Consul would take its own server for that.
    private func createSession(
        _ request: APIRequest, _ record: MigrationRecord, _ api: HTTPAPI
    ) async throws(ConsulFailure) -> PeerHTTPResponse {
        let parsed: JSONValue? = request.body.readableBytes == 0 ? .null : try? request.json()
        guard let json = parsed, let written = try? JSONFields(json, type: "") else {
            return try await self.send(
                request, request.target, body: request.body, record, api, timeout: api.settings.writeTimeout)
        }
        var fields: [String: JSONValue] = Dictionary(json.fields.map { ($0.key.asciiLowercased, $0.value) }) { $1 }
        let node: String = written["Node"]?.text ?? request.origin ?? self.cluster.identity.nodeName
        fields["node"] = .string(node)
        let end: Instant = SystemClock.now() + .seconds(2)
        while true {
            let body: ByteBuffer = .init(bytes: JSONValue(fields).encoded())
            let answer: PeerHTTPResponse = try await self.send(
                request, request.target, body: body, record, api, timeout: api.settings.writeTimeout)
            let checks: [HealthCheck] = self.cluster.currentView?.reading { $0.checks(onNode: node).value } ?? []
            let isMissing: Bool = answer.text.contains("Missing ")
            let isBehind: Bool =
                isMissing
                || checks.contains { $0.status != .critical && answer.text.contains("'\($0.id)' is in critical") }
            guard answer.status == 500, isBehind, checks.contains(where: { $0.id == Registry.agentCheckID }),
                SystemClock.now() < end
            else { return answer }
            if isMissing, answer.text.contains("'\(Registry.agentCheckID)'") {
                // The machine was never in Consul's gossip.
                let name: String = fields["nodechecks"] == nil && fields["checks"] != nil ? "checks" : "nodechecks"
                let named: [JSONValue] = fields[name]?.elements ?? [.string(Registry.agentCheckID)]
                fields[name] = .array(
                    named.map { $0.text == Registry.agentCheckID ? .string(CatalogPlan.leaseCheck) : $0 })
            }
            // The node or its check may be on its way to Consul.
            guard await pause(.milliseconds(25)) else { return answer }
        }
    }

    // MARK: - Reads

    private func backup(_ request: APIRequest, _ record: MigrationRecord, _ api: HTTPAPI) async throws(APIError)
        -> APIResponse
    {
        do {
            let (head, body) = try await self.client(for: record).stream(
                "/v1/snapshot" + (request.query.has("stale") ? "?stale" : ""), token: Self.token(of: request, api))
            var response: APIResponse = api.decode(head)
            response.stream = body
            return response
        } catch {
            throw APIError(500, "\(error). It owns the data until serai migrate finish")
        }
    }

    private func read(_ request: APIRequest, _ route: RelayedRoute, _ api: HTTPAPI) async throws(APIError)
        -> APIResponse?
    {
        // A query runs near the machine that asks, and has no index.
        if request.relayedRoute?.pattern.description == "/v1/query/*", request.rest.contains(UInt8(ascii: "/")) {
            return nil
        }
        // Consul takes the request for a local one, and would show no WAN addresses.
        if route == .discovery, api.translates(request),
            request.path.starts(with: "/v1/catalog/".utf8) || request.path.starts(with: "/v1/health/".utf8)
        {
            return nil
        }
        // A server that is cut off must not renew a session at Consul after the finish.
        let consistency: Consistency = request.method != .put && request.query.has("stale") ? .stale : .default
        let hasFallback: Bool = route == .discovery && !request.query.has("consistent")
        guard let record = try await self.record(consistency, api) else { return nil }
        if hasFallback, !self.state.withLock({ $0.isReachable }) { return nil }
        var result: Result<PeerHTTPResponse, ConsulFailure> = try await self.wait(for: request, route, record, api)
        if request.isBlocking, case .failure = result, request.connection?.ending == .draining {
            result = try await self.wait(for: request, route, record, api, blocks: false)
        }
        if Task.isCancelled || request.connection?.ending == .closed { throw .clientGone }
        // The mirror's index is higher than Consul's, so its answer makes the next one go back. One failure is not worth that.
        if hasFallback, (try? result.get().status) ?? 500 >= 500 {
            guard try await self.record(.stale, api) != nil, self.state.withLock({ $0.isReachable }),
                await (try? self.client(for: record))?.findsLeader() == true
            else { return nil }
            result = try await self.wait(for: request, route, record, api, blocks: false)
        }
        // During the last copy, Consul may show a write that will not count.
        let after: MigrationRecord? =
            consistency == .stale ? try await self.record(.stale, api) : try await self.record(after: [.copying], api)
        guard after != nil else { return nil }
        switch result {
        case .success(let answer): return hasFallback && answer.status == 429 ? nil : api.decode(answer)
        case .failure(let failure):
            if hasFallback { return nil }
            throw APIError(500, "\(failure). It owns the data until serai migrate finish")
        }
    }

    /// The finish ends the wait, and so does the loss of Consul for a request that the mirror can answer.
    private func wait(
        for request: APIRequest, _ route: RelayedRoute, _ record: MigrationRecord, _ api: HTTPAPI, blocks: Bool = true
    ) async throws(APIError) -> Result<PeerHTTPResponse, ConsulFailure> {
        let target: String = self.target(of: request, record, blocks: blocks)
        let margin: Nanoseconds = route == .discovery ? .seconds(5) : api.settings.writeTimeout
        let timeout: Nanoseconds =
            Nanoseconds(try api.forwardTimeout(request).rawValue - api.forwardMargin.rawValue) + margin
        let task: Task<Result<PeerHTTPResponse, ConsulFailure>, Never> = Task {
            do throws(ConsulFailure) {
                return .success(try await self.send(request, target, body: request.body, record, api, timeout: timeout))
            } catch {
                return .failure(error)
            }
        }
        let cancel: @Sendable () -> Void = { task.cancel() }
        let number: UInt64 = self.state.withLock { state in
            state.lastWait += 1
            state.waits[state.lastWait] = (route, cancel)
            return state.lastWait
        }
        defer { self.state.withLock { $0.waits[number] = nil } }
        if (try? await self.record(.stale, api)) == nil { task.cancel() }
        let outcome: @Sendable () async -> Result<PeerHTTPResponse, ConsulFailure> = {
            await withTaskCancellationHandler(operation: { await task.value }, onCancel: { task.cancel() })
        }
        guard let connection = request.connection, request.isBlocking, blocks else { return await outcome() }
        return await connection.run(outcome)
    }

    private func target(of request: APIRequest, _ record: MigrationRecord, blocks: Bool) -> String {
        let target: String = request.forwardedTarget
        guard let mark = target.firstIndex(of: "?") else { return target }
        // The mirror has answered last. Consul would wait in vain for that index.
        let isSerais: Bool = record.indexFloor > 0 && UInt64(request.query["index"]) ?? 0 > record.indexFloor
        let parameters: [String] = target[mark...].dropFirst().split(separator: "&").compactMap { parameter in
            if parameter.hasPrefix("index="), isSerais || !blocks { return nil }
            guard parameter == "near=_agent" else { return String(parameter) }
            return "near=" + PercentEncoding.of(request.origin ?? self.cluster.identity.nodeName)
        }
        return target[...mark] + parameters.joined(separator: "&")
    }

    private func send(
        _ request: APIRequest, _ target: String, body: ByteBuffer, _ record: MigrationRecord, _ api: HTTPAPI,
        timeout: Nanoseconds
    ) async throws(ConsulFailure) -> PeerHTTPResponse {
        let client: ConsulClient
        do { client = try self.client(for: record) } catch { throw ConsulFailure("\(error)", wasSent: false) }
        // A request line may have a whole URL. Consul must get the path that was routed, so this follows `RequestTarget`.
        var path: Substring.UTF8View = target[...].utf8
        if path.first != UInt8(ascii: "/"), let scheme = path.firstRange(of: "://".utf8) {
            path = path[scheme.upperBound...].drop { $0 != UInt8(ascii: "/") }
        }
        return try await client.send(
            request.method == .head ? "GET" : request.method.name, String(decoding: path, as: UTF8.self),
            token: Self.token(of: request, api), body: body, timeout: timeout)
    }

    /// Without a token, Consul's server would use a default token of its own.
    private static func token(of request: APIRequest, _ api: HTTPAPI) -> String {
        let token: String = api.usedToken(of: request)
        return token.isEmpty ? AccessToken.anonymousSecret : token
    }
}
