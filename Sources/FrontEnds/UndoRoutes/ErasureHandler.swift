import AccessPolicy
import Backups
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import JSON
import OperatorRoutes
import Protocol
import Registry
import Undo
import Units

/// `DELETE /v1/operator/journal/history`: erases the old values of records, and waits until the servers' files have lost them.
struct ErasureHandler: Sendable {
    let snapshot: any SnapshotAPI

    /// The value of `OldValues.parameter` with which one server asks another for its `ErasureProgress`.
    static let question: String = "erasure"
    private static let waitingTime: Nanoseconds = .seconds(4)
    /// A server that has not answered the leader for this long is away.
    private static let silence: Nanoseconds = .seconds(2)

    /// The response is `false` if the records have never changed. With `?confirm`, it only waits again for the earlier orders.
    func erase(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try Planning.refuseOthers(than: ["of", "key", "confirm"], request)
        let selectors: [RecordSelector] = try Planning.selectors("of", request, areNeeded: true)
        // Nobody may take from others the means to undo what they alone may write.
        for selector in selectors {
            let scope: AccessQuestion.Scope = selector.isPrefix ? .beneath(selector.name) : .named(selector.name)
            try request.require(selector.kind == .key ? AccessQuestion(.write, .key, scope) : .write(.acl))
        }
        var query = VersionQuery()
        (query.selectors, query.limit, query.bytesMax) = (selectors, 1000, 4 << 20)
        let before: Registry = try await api.view(.default).registry
        var isHeld: Bool = before.featureLevel < Registry.erasingLevel && Erasure(selectors).hasRemains(in: before)
        var obstacle: String = "the feature level is too low"
        let found: VersionList = try await JournalReading.versions(query, api, request)
        // The log, the snapshots and other servers may have what this journal lacks.
        let hasMatched: Bool = !found.changes.isEmpty || found.loss != nil
        var written: String?
        if !request.query.has("confirm") {
            do throws(APIError) {
                if isHeld { try await api.prepareServers(request, for: Registry.erasingLevel) }
                isHeld = false
            } catch {
                // The other copies go all the same, and a warning names this one.
                obstacle = error.text
            }
            let cluster: String? = (self.snapshot as? any ErasureSource)?.clusterID
            let order: Document = Erasure(selectors).document(id: randomUUID(api.surroundings), cluster: cluster)
            _ = try await api.write(request, needs: nil) { documents throws(ClusterError) in
                try await documents.put(order, newestKept: UInt32(Erasure.kept))
            }
            written = order.name
        }
        let servers: [(name: String, progress: ErasureProgress?)] = try await self.progressOfAll(api, request)
        // A restore carries over only the orders from before its beginning.
        if let written, let now = try api.server.currentView?.registry, now.restoreIndex != before.restoreIndex,
            now.document(Erasure.kind, namedExactly: written).value == nil
        {
            throw APIError(409, "a restore has replaced the state meanwhile: repeat the erasure")
        }
        var warnings: [String] =
            Self.warnings(servers) + self.backups(with: found, areKeys: selectors.contains { $0.kind == .key })
        if isHeld {
            warnings.append(
                "the result of a transaction or an unfinished restore may still have a value (\(obstacle)): "
                    + "repeat this command when all servers are up and run this version")
        }
        if found.changes.isEmpty, hasMatched {
            warnings.append(
                "the journal does not reach back to a change of these records: check that the names are right")
        }
        if !api.cluster.otherDatacenters.isEmpty,
            selectors.contains(where: { [.config, .policy, .role].contains($0.kind) })
        {
            warnings.append("linked datacenters have old values of their own: erase those with -datacenter")
        }
        var response: APIResponse = .bool(request, hasMatched)
        let unfinished: [ErasureProgress] = servers.compactMap(\.progress).filter { !$0.IsDone }
        if isHeld {
            response = response.with("X-Serai-Unfinished", "repeat")
        } else if !unfinished.isEmpty {
            let isBlocked: Bool = unfinished.allSatisfy { $0.Problem != nil }
            response = response.with("X-Serai-Unfinished", isBlocked ? "blocked" : "working")
        }
        return warnings.isEmpty ? response : response.warning(warnings.joined(separator: "; "))
    }

    func tellProgress(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try request.require(.write(.operator))
        _ = try await api.view(.default)
        return .json(request, encoding: await self.ownProgress())
    }

    private func ownProgress() async -> ErasureProgress {
        await (self.snapshot as? any ErasureSource)?.erasureProgress(within: Self.waitingTime)
            ?? ErasureProgress(isDone: true)
    }

    /// A server that is away, or of an older version, has no progress.
    private func progressOfAll(
        _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> [(name: String, progress: ErasureProgress?)] {
        let server: any ServerAPI = try api.server
        _ = try await api.view(.default)
        let question: PeerHTTPRequest = api.question(
            "\(HistoryHandlers.path)?\(OldValues.parameter)=\(Self.question)", for: request)
        async let others: [OtherServer] = server.askOthers(question, timeout: Self.waitingTime + .seconds(2))
        var all: [(name: String, progress: ErasureProgress?)] = [(server.identity.nodeName, await self.ownProgress())]
        let replies: [OtherServer] = await others
        // An older version refuses the question. A server that is busy, or has just stopped, gets a moment.
        let late: [String] = replies.filter { ($0.status ?? 500) >= 429 }.map(\.name)
        var health: [ServerHealth] = []
        if !late.isEmpty {
            _ = await request.pause(Self.silence)
            health = ServerHealth.all(try await APIError.converting(await server.raftStatus()))
        }
        for other in replies {
            let body: Data? = other.answer?.body
            let told: ErasureProgress? = body.flatMap { try? JSONDecoder().decode(ErasureProgress.self, from: $0) }
            let known: ServerHealth? = health.first { $0.member.name == other.name && late.contains(other.name) }
            all.append((other.name, told ?? known.flatMap(Self.progress)))
        }
        return all.sorted { $0.name < $1.name }
    }

    /// For a server that has not told its progress. Nil unless the leader still hears it.
    private static func progress(of server: ServerHealth) -> ErasureProgress? {
        guard server.isLeader || server.lastContact < Self.silence else { return nil }
        var progress: ErasureProgress = .init(isDone: false)
        if server.isStalled { progress.Problem = "it stores no writes" }
        return progress
    }

    private static func warnings(_ servers: [(name: String, progress: ErasureProgress?)]) -> [String] {
        var warnings: [String] = []
        let silent: [String] = servers.filter { $0.progress == nil }.map(\.name)
        if !silent.isEmpty {
            warnings.append(
                "no confirmation from \(silent.joined(separator: ", ")). A server that is away erases the values when it returns, "
                    + "and one of an older version when it is upgraded")
        }
        for case (let name, let progress?) in servers {
            if !progress.IsDone {
                warnings.append("the files of \(name) still have the values: \(progress.Problem ?? "it is at work")")
            }
            if !progress.Kept.isEmpty {
                warnings.append(
                    "these packed logs on \(name) may still have the values: \(progress.Kept.joined(separator: ", "))"
                )
            }
        }
        return warnings
    }

    /// Names the scheduled backups from the time in which the records had their old values.
    private func backups(with found: VersionList, areKeys: Bool) -> [String] {
        let seconds: [Int] = found.changes.map { Int($0.time / 1_000_000_000) }
        let lost: Int? = found.loss.map { Int($0.time / 1_000_000_000) }
        guard let end = (seconds + [lost ?? 0]).max(), end > 0 else { return [] }
        // A backup gets its name just before it reads the state.
        let start: Int = lost != nil || found.hasMore ? 0 : (seconds.min() ?? 0) - 1
        let status: BackupStatus = self.snapshot.scheduled
        return ((status.last.map { [$0] } ?? []) + (status.elsewhere ?? [])).flatMap { last -> [String] in
            let all: [BackupName] = Set(last.stored.map(\.name) + [last.name]).compactMap { BackupName($0) }.sorted()
            var names: [String] = all.filter { $0.time >= start && $0.time <= end }.map { "\($0)" }
            // The status lists only the newest ones.
            if status.schedule?.retain ?? 0 > all.count, all.count >= BackupStatus.listedMax, let oldest = all.first,
                oldest.time >= start
            {
                names.insert("some before \(oldest)", at: 0)
            }
            let place: String = "backups of \(last.server) in \(last.store)"
            var warnings: [String] = []
            if !names.isEmpty {
                warnings.append("these \(place) may still have the values: " + names.joined(separator: ", "))
            }
            // The state keeps the result of a transaction for an hour, and earlier versions have saved it.
            if areKeys, let later = all.last(where: { $0.time > end && $0.time <= end + 3600 }) {
                let time: String = RFC3339.format(second: later.time)
                warnings.append("if Serai 0.6.0 or older wrote them, \(place) up to \(time) may have the values")
            }
            return warnings
        }
    }
}
