import ClusterAPI
import Logging
import Protocol
import Registry
import Synchronization
import Units

/// Keeps a secondary datacenter's copy of the shared records. The leader writes it. Each server finds out for itself whether its
/// copy is current. `docs/internals/datacenters.md` has the design.
public final class CopyFollower: Sendable {
    private struct State {
        /// When the primary last had no more than this server has.
        var confirmed: Instant?
        var failure: String = ""
        /// The check that has not asked the primary yet, and the one before it.
        var nextCheck: Task<Bool?, Never>?
        var lastCheck: Task<Bool?, Never>?
    }

    private let server: any ServerAPI
    private let hasAccessControl: Bool
    private let surroundings: ClusterSurroundings
    private let logger: Logger
    private let state: Mutex<State> = Mutex(State())

    private static let checkTime: Nanoseconds = .seconds(2)
    /// A copy counts as behind when it was not confirmed for this long.
    private static let currentFor: Nanoseconds = .seconds(10)

    public static let remedy: String = "serai datacenter accept shows the difference, and goes on"

    public init(
        _ server: any ServerAPI, hasAccessControl: Bool, surroundings: ClusterSurroundings = .process, logger: Logger
    ) {
        self.surroundings = surroundings
        (self.server, self.hasAccessControl, self.logger) = (server, hasAccessControl, logger)
    }

    public var position: CopyPosition? { self.server.currentView?.reading { CopyPosition(in: $0) } }

    /// Nil unless this cluster is a secondary.
    public var status: CopyStatus? {
        guard let position else { return nil }
        let (confirmed, failure): (Instant?, String) = self.state.withLock { ($0.confirmed, $0.failure) }
        let age: Nanoseconds? = confirmed.map { self.surroundings.now().since($0) }
        var status = CopyStatus(.behind, reason: failure)
        if position.phase == .held {
            let cause: String =
                position.point == nil
                ? "this datacenter has shared records of its own"
                : "\(position.primary) was emptied, restored or recovered, or its disks went back"
            status = CopyStatus(.held, reason: "\(cause): \(Self.remedy)")
        } else if position.phase == .following, let age, age < Self.currentFor {
            status = CopyStatus(.current)
        }
        (status.index, status.ageMs) = (position.point?.index ?? 0, age.map { $0.rawValue / 1_000_000 })
        return status
    }

    /// The shared records that a cluster would lose as a secondary.
    public static func ownRecords(in state: Registry) -> CopyPreview.Records {
        CopyPreview.Records(state.sharedDocuments.tokensLast, name: \.label)
    }

    /// Runs until cancelled. Outside a secondary it only waits.
    /// - Parameter keepState: saves a backup, and returns its path.
    public func run(
        over link: any PrimaryLink, leads: @Sendable () -> Bool,
        keepState: @Sendable () async throws(ClusterError) -> String
    ) async {
        async let _: Void = self.keepChecking(over: link)
        var transfers: UInt64 = 0
        while !Task.isCancelled {
            await self.wait(.seconds(600)) { $0 != nil && ($0?.phase != .held || $0?.twins != nil) }
            do throws(ClusterError) {
                if leads(), try await self.copyOnce(over: link, leads, keepState, transfers: &transfers) { continue }
            } catch {
                self.note(error)
            }
            // A transfer that keeps failing is costly for both sides.
            let backoff: Backoff = .init(from: .milliseconds(250), to: .seconds(16))
            try? await self.surroundings.pause(backoff.shortest(after: Int(clamping: transfers + 1)))
            if !leads() { transfers = 0 }
        }
    }

    // MARK: - The leader

    /// - Parameter transfers: counts those that were begun since the last complete one.
    /// - Returns: false if there was nothing to write.
    private func copyOnce(
        over link: any PrimaryLink, _ leads: () -> Bool, _ keepState: () async throws(ClusterError) -> String,
        transfers: inout UInt64
    ) async throws(ClusterError) -> Bool {
        let stored: CopyPosition? = try await self.server.view(.default, timeout: .seconds(10)).reading {
            CopyPosition(in: $0)
        }
        guard let before = stored else { return false }
        if before.phase == .held { return try await self.resume(before, over: link) }
        let asked: Instant = self.surroundings.now()
        let request: CopyRequest = self.request(before.phase == .following ? .changes : .whole, base: before.point)
        guard let first = try await self.firstPage(request, over: link, while: before) else { return true }
        guard leads(), let state = self.server.currentView?.registry, CopyPosition(in: state) == before else {
            return true
        }
        // The records are still those of the original. A drill's changes would keep them from following it when it is back.
        if before.twins != nil, first.knowsBase, first.point != before.point, link.usesStandIn {
            await self.wait(.seconds(2)) { $0 != before }
            throw .refused(
                .conflict,
                "a restored copy responds for \(before.primary), and its changes wait. If the original is lost, "
                    + "run serai operator raft take-over in \(before.primary)")
        }
        transfers += 1
        let plan: CopyPlan = try await self.plan(for: state, request, first, over: link)
        guard var after = plan.position else {
            transfers = 0
            return self.surroundings.now().since(asked) > .seconds(1)
        }
        let pieces: [[UInt8]] = after.phase == .held ? [] : plan.pieces()
        if after.phase == .held, before.phase == .following,
            let point = try await self.equalPoint(to: state, over: link)
        {
            after = before.withSameRecords(.following, point: point)
            self.logger.notice("the primary has another past, but the same shared records: the copy goes on")
        }
        if after.phase == .following, before.phase == .replacing {
            let path: String = try await keepState()
            self.logger.notice("the state before the primary's records is kept", metadata: ["file": "\(path)"])
        }
        var staged: [UInt64] = []
        for piece in pieces.dropLast() {
            staged.append(try await self.write(plan.staging(piece, number: staged.count), from: before.primary))
        }
        _ = try await self.write(
            plan.completion(with: pieces.last ?? [], staged: staged, at: after), from: before.primary)
        transfers = 0
        for token in after.phase == .held ? [] : plan.displaced {
            self.logger.warning(
                "a global token has replaced a local one with its id or secret", metadata: ["accessor": "\(token)"])
        }
        if after.phase == .following, before.phase == .replacing { await self.store(plan.relinkedTokens) }
        return true
    }

    /// Ends a hold if the primary goes on from the records here after all.
    private func resume(_ held: CopyPosition, over link: any PrimaryLink) async throws(ClusterError) -> Bool {
        await self.wait(.seconds(2)) { $0 != held }
        for twin in held.twins ?? [] {
            let page: CopyPage = try await self.ask(self.request(.point, base: twin), over: link, timeout: .seconds(10))
            guard page.knowsBase, page.point.index >= twin.index else { continue }
            guard let state = self.server.currentView?.registry, CopyPosition(in: state) == held else { break }
            let command: LogCommand = DocumentStore.sharing(
                try held.withSameRecords(.following, point: twin).commands(),
                ifUnchanged: [CopyPosition.stored(in: state).value].compactMap { $0 })
            _ = try await self.write(command, from: held.primary)
            self.logger.notice("the primary has this datacenter's past again: the copy goes on")
            return true
        }
        return false
    }

    /// A token that somebody has changed or deleted meanwhile stays so.
    private func store(_ tokens: [Document]) async {
        for token in tokens {
            do throws(ClusterError) {
                _ = try await DocumentStore(self.server).put(token, ifModifiedAt: token.modifyIndex)
            } catch {
                self.logger.warning(
                    "a local token has lost a policy or role: link it to the primary's of the same name",
                    metadata: ["accessor": "\(token.name)", "reason": "\(error)"])
            }
        }
    }

    /// The primary's present point, if its records are those of this state. No consent is needed then.
    private func equalPoint(to state: Registry, over link: any PrimaryLink) async throws(ClusterError) -> CopyPoint? {
        let request: CopyRequest = self.request(.whole, base: nil)
        let first: CopyPage = try await self.ask(request, over: link, timeout: .seconds(30))
        guard first.isOriginal == true else { return nil }
        let difference: CopyPlan = try await self.plan(for: state, request, first, over: link)
        return difference.isEmpty ? first.point : nil
    }

    /// The request may wait for a change. Nil if an operator has changed the position meanwhile.
    private func firstPage(
        _ request: CopyRequest, over link: any PrimaryLink, while position: CopyPosition
    ) async throws(ClusterError) -> CopyPage? {
        let timeout: Nanoseconds = CopyService.longestWait + .seconds(30)
        return try await withTaskGroup(of: Result<CopyPage?, ClusterError>.self) { group in
            group.addTask {
                do throws(ClusterError) {
                    return .success(try await self.ask(request, over: link, timeout: timeout))
                } catch {
                    return .failure(error)
                }
            }
            group.addTask {
                await self.wait(timeout + timeout) { $0 != position }
                return .success(nil)
            }
            defer { group.cancelAll() }
            return await group.next() ?? .success(nil)
        }.get()
    }

    private func write(_ command: LogCommand, from primary: String) async throws(ClusterError) -> UInt64 {
        let result: LogResult = try await self.server.propose(
            command, identity: DatacenterStatus.nodeName(of: primary), timeout: .seconds(30))
        if case .batch? = result.kind { return result.index }
        throw .refused(
            .conflict, result.failure.text.isEmpty ? "another write has come in between" : result.failure.text)
    }

    private func plan(
        for state: Registry, _ request: CopyRequest, _ first: CopyPage, over link: any PrimaryLink
    ) async throws(ClusterError) -> CopyPlan {
        var (plan, request, page): (CopyPlan, CopyRequest, CopyPage) = (
            CopyPlan(for: state, self.server.tokenSecrets), request, first
        )
        while true {
            try plan.add(page)
            guard let next = page.next else { return plan }
            request.next = next
            page = try await self.ask(request, over: link, timeout: .seconds(60))
        }
    }

    public func preview(of primary: String, over link: any PrimaryLink) async throws(ClusterError) -> CopyPreview {
        let state: Registry = try await self.server.view(.default, timeout: .seconds(10)).registry
        let request: CopyRequest = self.request(.preview, base: nil)
        let first: CopyPage = try await self.ask(request, over: link, timeout: .seconds(30))
        return try await self.plan(for: state, request, first, over: link).preview(of: primary)
    }

    /// True if the datacenter at the other end has had this state.
    public func isKnown(_ point: CopyPoint, over link: any PrimaryLink) async throws(ClusterError) -> Bool {
        try await self.ask(self.request(.point, base: point), over: link, timeout: .seconds(10)).knowsBase
    }

    /// Has the primary delete the tokens that were revoked here.
    /// - Returns: the number of those that stay. All do if the primary mirrors Consul.
    public func revokeAgain(at primary: String, over link: any PrimaryLink) async throws(ClusterError) -> Int {
        var left: ArraySlice<String> = ArraySlice(try await self.preview(of: primary, over: link).revoked ?? [])
        var request: CopyRequest = self.request(.point, base: nil)
        var kept: Int = 0
        while !left.isEmpty {
            request.revoked = Array(left.prefix(100))
            guard let count = try await self.ask(request, over: link, timeout: .seconds(60)).keptTokens else { break }
            (kept, left) = (kept + min(max(count, 0), 100), left.dropFirst(100))
        }
        return kept + left.count
    }

    // MARK: - Each server

    /// Callers share one request, but never one that was sent before they came. Nil as for `check`.
    /// Each is an open request, which is charged to its sender. A further bound would let one sender lock out new tokens.
    public func catchUp(over link: any PrimaryLink) async -> Bool? {
        let end: Instant = self.surroundings.now() + Self.checkTime
        let check: Task<Bool?, Never> = self.state.withLock { state in
            if let next = state.nextCheck { return next }
            let next: Task<Bool?, Never> = Task.detached(executorPreference: self.surroundings.executor) {
                [earlier = state.lastCheck] in
                let before: Bool?? = await earlier?.value
                self.state.withLock { $0.nextCheck = nil }
                // The earlier check may have used up the time. Then the copy still lags as it has found.
                let result: Bool? = await self.check(over: link, until: end)
                return result == false && before == .some(nil) && self.surroundings.now() >= end ? nil : result
            }
            (state.nextCheck, state.lastCheck) = (next, next)
            return next
        }
        return await check.value
    }

    /// Returns whether this server's copy has reached the primary's present point in time. Nil if it is still on its way there.
    public func check(over link: any PrimaryLink, until end: Instant) async -> Bool? {
        let asked: Instant = self.surroundings.now()
        guard let before = self.position, before.phase != .held, asked < end else { return false }
        let page: CopyPage
        do throws(ClusterError) {
            page = try await self.ask(self.request(.point, base: before.point), over: link, timeout: end.since(asked))
        } catch {
            self.note(error)
            return false
        }
        @Sendable func isReached(_ position: CopyPosition?) -> Bool {
            position?.phase == .following && position?.primary == before.primary
                && position?.point?.index ?? 0 >= page.point.index
        }
        guard page.knowsBase else { return false }
        await self.wait(end.since(self.surroundings.now())) { isReached($0) || $0?.phase ?? .held == .held }
        guard isReached(self.position) else { return self.position?.phase == .following ? nil : false }
        if let stall = page.stall {
            self.note(.refused(.unavailable, "the migration in \(before.primary) \(stall)"))
        } else {
            self.state.withLock { ($0.confirmed, $0.failure) = (max(asked, $0.confirmed ?? asked), "") }
        }
        return true
    }

    private func keepChecking(over link: any PrimaryLink) async {
        var logged: CopyStatus.State = .current
        var lastFine: Instant = self.surroundings.now()
        while !Task.isCancelled {
            if self.position == nil {
                self.state.withLock { ($0.confirmed, $0.failure) = (nil, "") }
                await self.wait(.seconds(600)) { $0 != nil }
                (logged, lastFine) = (.current, self.surroundings.now())
            }
            if await self.check(over: link, until: self.surroundings.now() + .seconds(5)) == true {
                lastFine = self.surroundings.now()
            }
            if let status, status.state != logged,
                status.state != .behind || self.surroundings.now().since(lastFine) > .seconds(60)
            {
                logged = status.state
                self.logger.log(
                    level: logged == .current ? .notice : .warning,
                    "the copy of the primary's tokens and config entries is \(logged.rawValue)",
                    metadata: logged == .current ? nil : ["reason": "\(status.reason)"])
            }
            try? await self.surroundings.nextSecond()
        }
    }

    /// Returns when the position passes the test, when the time is over, or when the task is cancelled.
    private func wait(_ time: Nanoseconds, until test: (CopyPosition?) -> Bool) async {
        let end: Instant = self.surroundings.now() + time
        while !Task.isCancelled, self.surroundings.now() < end {
            let seen: (position: CopyPosition?, watch: [WatchKey], index: LogIndex)? = self.server.currentView?.reading
            {
                (CopyPosition(in: $0), CopyPosition.stored(in: $0).watch, $0.appliedIndex)
            }
            if test(seen?.position) { return }
            do throws(ClusterError) {
                guard let seen else { throw .noLeader }
                try await self.server.waitForChange(
                    of: seen.watch, after: seen.index, timeout: end.since(self.surroundings.now()))
            } catch {
                try? await self.surroundings.pause(.milliseconds(250))
            }
        }
    }

    private func request(_ purpose: CopyRequest.Purpose, base: CopyPoint?) -> CopyRequest {
        CopyRequest(purpose, base: base, hasAccessControl: self.hasAccessControl)
    }

    private func ask(
        _ request: CopyRequest, over link: any PrimaryLink, timeout: Nanoseconds
    ) async throws(ClusterError) -> CopyPage {
        try CopyJSON.value(await link.askPrimary(.copy, CopyJSON.bytes(request), timeout: timeout))
    }

    private func note(_ error: ClusterError) { self.state.withLock { $0.failure = String("\(error)".prefix(500)) } }
}
