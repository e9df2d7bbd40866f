import CallRecord
import ClusterAPI
import MeshPolicy
import Registry
import Units

/// Completes what `FailureWatch` finds. It drops the denied callers that never had access, and finds the change before a failure.
struct FailureJudge: Sendable {
    private struct Verdict {
        var since: UInt64
        var cause: CallCause
        var expires: UInt64
        var isNews: Bool = true
        var change: FailingCalls.Change?
    }

    let fallback: Intention.Action
    private(set) var failing: [FailingCalls] = []
    /// How the journal has responded in the last update. Nil if it was not asked.
    private(set) var journal: Result<Void, ClusterError>?
    /// A verdict reads the whole record and the journal, so it is kept for ten minutes. Without the journal, it is kept for 30 s.
    private var verdicts: [CallPair: Verdict] = [:]
    /// When the intentions were last seen to deny a pair whose calls are refused.
    private var lastDeny: [CallPair: UInt64] = [:]

    /// A change counts as the one before a failure for this time, in seconds. An intention has no such limit.
    private static let changeTime: UInt64 = 600

    init(fallback: Intention.Action) { self.fallback = fallback }

    func updated(by ledger: CallLedger, _ registry: Registry, _ server: any ServerAPI, at now: UInt64) async -> Self {
        var next: FailureJudge = .init(fallback: self.fallback)
        var found: [FailingCalls] = []
        let all: [FailingCalls] = ledger.watch.failing
        let silent: Set<String> =
            all.contains { $0.cause == .refused }
            ? Set(registry.silentProxies(reports: ledger.nodes).flatMap(\.services)) : []
        for var one in all {
            if one.cause == .refused {
                let isDenied: Bool = self.isDenied(one.pair, registry, ledger.watch, silent: silent)
                next.lastDeny[one.pair] = isDenied ? now : self.lastDeny[one.pair]
                if isDenied { one.cause = .denied }
                // These refusals came from a deny that is lifted. The report of the last one takes a while.
                if !isDenied, let time = self.lastDeny[one.pair], one.last < time + 25 { continue }
            }
            found.append(one)
        }
        var new: [FailingCalls] = []
        for one in found {
            if let known = self.verdicts[one.pair], (known.since, known.cause) == (one.since, one.cause),
                now < known.expires
            {
                next.verdicts[one.pair] = known
            } else {
                new.append(one)
            }
        }
        let refused: Set<CallPair> = Set(new.filter { $0.cause == .denied }.map(\.pair.withoutSubset))
        let admitted: Set<CallPair> = refused.isEmpty ? [] : ledger.formerlyAdmitted(of: refused, at: now)
        var query: JournalQuery = .init()
        query.kinds = [.intention, .config]
        var (rows, expires): ([JournalRow], UInt64) = ([], now + 600)
        if !new.isEmpty {
            do throws(ClusterError) {
                rows = try await server.journal(query)
                next.journal = .success(())
            } catch {
                // The finding only lacks its change.
                next.journal = .failure(error)
                expires = now + 30
            }
        }
        for one in new {
            var verdict: Verdict = .init(since: one.since, cause: one.cause, expires: expires)
            verdict.isNews = one.cause != .denied || admitted.contains(one.pair.withoutSubset)
            verdict.change = rows.first { Self.isCause($0, of: one) }.map(Self.change)
            next.verdicts[one.pair] = verdict
        }
        next.failing = found.compactMap { one in
            guard let verdict = next.verdicts[one.pair], verdict.isNews else { return nil }
            var whole: FailingCalls = one
            whole.change = verdict.change
            return whole
        }
        return next
    }

    /// True if the refusals of a pair come from the intentions, or if nobody can tell.
    /// - Parameter silent: the services of which some proxy names no callers.
    private func isDenied(_ pair: CallPair, _ registry: Registry, _ watch: FailureWatch, silent: Set<String>) -> Bool {
        // A peer's intentions are unknown.
        guard CallPair.peer(at: pair.destinationPlace) == nil else { return true }
        switch registry.rules(for: pair, fallback: self.fallback).admission(of: pair.source) {
        case .everything: return false
        case .nothing: return true
        case .requests:
            // Only the destination's proxy can tell the 403 of a permission from the service's own.
            return watch.hasDenials(of: pair) || !pair.destinationPlace.isEmpty || silent.contains(pair.destination)
        }
    }

    private static func isCause(_ row: JournalRow, of failure: FailingCalls) -> Bool {
        let (pair, time): (CallPair, UInt64) = (failure.pair, row.shownTime / 1_000_000_000)
        guard time <= failure.since + 1 else { return false }
        let (name, service): (String, String) = (row.name.description.asciiLowercased, row.service.asciiLowercased)
        if row.kind == .intention {
            let source: IntentionSource = .init(name)
            return failure.cause == .denied && [pair.destination, Intention.anyone].contains(service)
                && [pair.source, Intention.anyone].contains(source.name)
                && source.peer == CallPair.peer(at: pair.sourcePlace)
        }
        let isShared: Bool = [ConfigEntry.Kind.proxyDefaults, .mesh].contains { name.hasPrefix($0.rawValue + "/") }
        return failure.cause != .denied && time + Self.changeTime >= failure.since
            && (isShared || [pair.source, pair.destination].contains(service))
    }

    private static func change(_ row: JournalRow) -> FailingCalls.Change {
        let what: String = row.kind == .intention ? "the intention \(row.name) => \(row.service)" : "\(row.name)"
        return .init(
            index: row.index.rawValue, time: row.shownTime / 1_000_000_000, text: "\(what) was \(row.action.rawValue)")
    }
}

extension Registry {
    fileprivate func rules(for pair: CallPair, fallback: Intention.Action) -> DestinationRules {
        CallPair.peer(at: pair.sourcePlace).map { self.rules(toward: pair.destination, fromPeer: $0).value }
            ?? self.rules(toward: pair.destination, fallback: fallback).value
    }
}
