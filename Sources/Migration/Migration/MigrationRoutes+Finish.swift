import ClusterAPI
import HTTPAPI
import Logging
import Protocol
import Registry
import Units

// `/v1/operator/migration/finish`
extension MigrationRoutes {
    func finish(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        if request.query.has("cancel") { return try await self.cancelFinish(api, request) }
        let wish: FinishRequest = try Self.body(request)
        guard (100...600_000).contains(wish.pauseMilliseconds), wish.watchMilliseconds <= 3_600_000 else {
            throw APIError(400, "the pause must be from 100ms to 10m, and the watch at most 1h")
        }
        guard let record = try ServerMigration.readRecord(in: try await api.view(.default).registry) else {
            throw APIError(409, "there is no migration: begin one with serai migrate start")
        }
        if request.query.has("consul-is-lost"), record.phase != .finished {
            try await self.promoteCopy(wish, of: record, api, request)
            return Self.answer(wish)
        }
        // A second request waits for the finish that is under way.
        guard record.phase == .following, record.finish == nil else { return Self.answer(record.finish ?? wish) }
        // From now on Serai's settings decide. Either side may have got others since the start.
        var settings: ConsulSettings = .init()
        do {
            let client: ConsulClient = try self.server.client(for: record)
            let hasAccessControl: Bool = try await client.demandAllRights()
            settings.add(try await client.json("/v1/agent/self"), hasAccessControl: hasAccessControl)
        } catch {
            let age: UInt64? = try api.server.currentView?.reading { try? CopyStamp.found(in: $0)?.ageMilliseconds }
            let way: String? =
                (error as? ConsulFailure)?.status != 0
                ? nil
                : age.map {
                    ". If it is lost for good, -consul-is-lost makes Serai's copy the owner. The copy is \($0 / 1000) s old"
                }
            throw APIError(409, "\(error). Consul stays the owner\(way ?? "")")
        }
        let (differences, unchecked): ([String], [String]) = try await self.lacking(settings, api)
        let unknown: String =
            "The settings of these servers of Serai can't be checked: \(listing(unchecked)). Start, upgrade or remove them"
        let lacking: [String] = (unchecked.isEmpty ? [] : [unknown]) + differences
        guard lacking.isEmpty else { throw APIError(409, lacking.joined(separator: "\n")) }
        var next: MigrationRecord = record
        (next.finish, next.outcome, next.attempts) = (wish, nil, 0)
        try await Self.store(next, over: record.modifyIndex, api, request)
        return Self.answer(wish)
    }

    /// Does nothing if the finish with this id is over.
    private func cancelFinish(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        if let record = MigrationRecord(in: try await api.view(.default).registry), let finish = record.finish,
            UInt32(request.query["cancel"]) == finish.id
        {
            try await Self.store(record.refusing(["The finish was cancelled"]), over: record.modifyIndex, api, request)
        }
        return .empty
    }

    /// Only the operator knows that Consul will not come back.
    private func promoteCopy(_ wish: FinishRequest, of record: MigrationRecord, _ api: HTTPAPI, _ request: APIRequest)
        async throws(APIError)
    {
        let server: ServerMigration = try self.server
        let running: String?
        do { running = try await server.client(for: record).findRunningServer() } catch {
            throw APIError(500, "\(error)")
        }
        if let running {
            throw APIError(
                409, "Consul still runs at \(running). Finish without -consul-is-lost, or switch off its servers first")
        }
        let registry: Registry = try await api.view(.default).registry
        let age: UInt64 = try Self.usableStamp(in: registry, wish).ageMilliseconds
        let (sessions, unreadable): ([Session], [String]) = SessionTerms.restoredSessions(in: registry)
        if !unreadable.isEmpty, !wish.leavesOut {
            throw APIError(
                409,
                "the checks, lock delay and behavior of these sessions can't be read: \(listing(unreadable)). "
                    + "Give them Consul's defaults with -leave-out")
        }
        if record.settings == nil, !wish.leavesOut {
            throw APIError(409, "Consul's access settings are unknown. Compare Serai's with them, and add -leave-out")
        }
        // The event that has cost Consul may have cost a server of Serai, too. All writes fail until this finish.
        let (lacking, unchecked): ([String], [String]) = try await self.lacking(record.settings ?? .init(), api)
        guard lacking.isEmpty else { throw APIError(409, lacking.joined(separator: "\n")) }
        var finished: MigrationRecord = record
        finished.phase = .finished
        finished.finish = nil
        finished.sealedAccess = ""
        finished.outcome = FinishOutcome(
            id: wish.id, copyAgeMilliseconds: age, uncheckedServers: unchecked.isEmpty ? nil : unchecked)
        if let federation = record.federation, federation.isSecondary { finished.outcome?.primary = federation.primary }
        let rows: RowCopy
        do { rows = try RowCopy(promoting: registry, sessions: sessions, with: finished) } catch {
            throw APIError(500, "the copy's sessions can't be restored: \(error)")
        }
        if request.connection?.ending == .closed { throw .clientGone }
        request.notePassedOn()
        try await self.apply(rows, if: [record.unchanged, CopyStamp.unchanged(since: registry)])
        server.logger.notice(
            "the migration is finished without Consul: Serai's copy owns all data", metadata: ["age_ms": "\(age)"])
        for (names, text) in [
            (unreadable, "sessions with unreadable settings have got Consul's defaults"),
            (unchecked, "the finish could not check the access settings of some servers"),
        ] where !names.isEmpty {
            server.logger.warning("\(text)", metadata: ["names": "\(listing(names))"])
        }
        try await self.apply(RowCopy(cleaning: registry), if: [])
    }

    private static func usableStamp(in registry: Registry, _ wish: FinishRequest) throws(APIError) -> CopyStamp {
        let way: String = "use serai snapshot restore -consul-is-lost"
        let stamp: CopyStamp?
        do { stamp = try CopyStamp.found(in: registry) } catch { throw APIError(409, "\(error): \(way)") }
        guard let stamp else { throw APIError(409, "Serai knows of no complete copy: \(way)") }
        if stamp.isTorn, !wish.leavesOut {
            throw APIError(
                409, "the last copy was interrupted, so it may have half of a transaction. Accept that with -leave-out")
        }
        return stamp
    }

    private func apply(_ rows: RowCopy, if conditions: [LogUnchanged]) async throws(APIError) {
        let cluster: any ServerAPI = try self.server.cluster
        for copy in rows.copies {
            var command: LogCommand = .init()
            command.copy = copy
            command.copy.conditions = conditions
            let result: LogResult = try await APIError.converting(
                await cluster.propose(command, identity: MigrationRecord.kind, timeout: .seconds(30)))
            if case .ok? = result.kind { throw APIError(409, "the migration has changed meanwhile: try again") }
            if case .failure(let failure)? = result.kind { throw APIError(500, failure.text) }
        }
    }
}
