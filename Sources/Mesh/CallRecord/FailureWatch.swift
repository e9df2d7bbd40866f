/// Calls of one pair that keep failing.
public struct FailingCalls: Sendable, Codable, Equatable {
    /// A write of a config entry.
    public struct Change: Sendable, Codable, Equatable {
        /// For `serai undo`.
        public var index: UInt64
        /// In seconds since 1970.
        public var time: UInt64
        /// Such as `service-splitter/api was changed`.
        public var text: String

        public init(index: UInt64, time: UInt64, text: String) {
            (self.index, self.time, self.text) = (index, time, text)
        }
    }

    public var pair: CallPair
    /// The most frequent one.
    public var cause: CallCause
    /// The first failure and the last one, in seconds since 1970.
    public var since: UInt64
    public var last: UInt64
    /// The share of the last calls that have failed.
    public var percent: Int
    /// Empty unless the calls of other nodes succeed.
    public var nodes: [String] = []
    /// The last one before `since` that concerns the pair.
    public var change: Change?

    public init(_ pair: CallPair, cause: CallCause, since: UInt64, last: UInt64, percent: Int) {
        (self.pair, self.cause, self.since, self.last, self.percent) = (pair, cause, since, last, percent)
    }

    /// Such as `web => db: all calls fail, because there is no healthy instance`.
    public var text: String {
        let share: String = self.percent >= 100 ? "all calls" : "\(self.percent)% of the calls"
        let nodes: String = self.nodes.isEmpty ? "" : " at " + self.nodes.prefix(3).joined(separator: ", ")
        return "\(self.pair.text): \(share)\(nodes) fail, because \(self.cause.text)"
    }
}

/// Finds the pairs whose calls keep failing: a tenth of them, in three reports, and for 15 s. A restart's failures end sooner.
///
/// Refusals count only if nearly all calls get one, because permissions may deny some requests for good.
public struct FailureWatch: Sendable {
    /// The calls of a pair that are judged together.
    private struct Aspect: Hashable {
        /// The two ends report at different moments.
        var isOfDestination: Bool
        var isOfRefusals: Bool
        /// Empty for all. One machine of a hundred may be cut off.
        var node: String
    }

    private struct Streak {
        struct Sample {
            var slot: UInt64
            var calls: Double = 0
            var bad: Double = 0
        }

        let began: UInt64
        /// The last six slots of 5 s that had calls.
        var samples: [Sample] = []
        var badSlots: UInt64 = 0
        var lastFailure: UInt64 = 0
        var successesSince: Double = 0
        /// Older failures count less.
        var causes: [CallCause: Double] = [:]

        func share(ofLast count: Int) -> Double {
            let last: ArraySlice<Sample> = self.samples.suffix(count)
            return last.reduce(0) { $0 + $1.bad } / max(1, last.reduce(0) { $0 + $1.calls })
        }

        mutating func note(calls: UInt64, failures: [CallCause: UInt64], at time: UInt64) {
            let bad: Double = min(Double(calls), failures.values.reduce(0) { $0 + Double($1) })
            if self.samples.last.map({ $0.slot < time / 5 }) ?? true {
                self.samples = self.samples.suffix(5) + [Sample(slot: time / 5)]
                self.causes = self.causes.mapValues { $0 / 2 }
            }
            let newest: Int = self.samples.count - 1
            if bad > 0, self.samples[newest].bad == 0 { self.badSlots += 1 }
            self.samples[newest].calls += Double(calls)
            self.samples[newest].bad += bad
            self.successesSince = bad > 0 ? 0 : self.successesSince + Double(calls)
            if bad > 0 { self.lastFailure = max(self.lastFailure, time) }
            for (cause, count) in failures { self.causes[cause, default: 0] += Double(count) }
        }

        func isOver(at now: UInt64) -> Bool {
            let (calm, share): (UInt64, Double) = (now.less(self.lastFailure), self.share(ofLast: 6))
            // So many successes in a row are unlikely at this share. One is enough after a total outage.
            if share == 0 || calm >= 12 && self.successesSince >= max(1, 3 / share - 5) { return true }
            // A caller may call only once in a while.
            let pause: UInt64 = self.badSlots < 3 ? 300 : self.lastFailure.less(self.began) / (self.badSlots - 1)
            return calm > max(30, 3 * pause)
        }
    }

    public static let pairsMax: Int = 4_096
    private static let aspectsMax: Int = 32

    private var streaks: [CallPair: [Aspect: Streak]] = [:]

    public init() {}

    /// True if the failures of further pairs go unnoticed.
    public var isFull: Bool { self.streaks.count >= Self.pairsMax }

    /// True if the destination's proxies say that the intentions deny most calls of a pair.
    public func hasDenials(of pair: CallPair) -> Bool {
        self.streaks[pair.withoutSubset]?.contains { aspect, streak in
            aspect.isOfDestination && aspect.isOfRefusals && streak.share(ofLast: 3) >= 0.5
        } ?? false
    }

    /// - Parameter counts: of one report of one node.
    public mutating func note(_ counts: CallCounts, of pair: CallPair, at node: String, time: UInt64) {
        let isWatched: Bool = self.streaks[pair] != nil
        let bad: UInt64 =
            counts.sentInVain | counts[.refused] | counts[.denied] | counts[.receivedErrors] | counts[.unanswered]
        guard isWatched || bad != 0 && !self.isFull else { return }
        let sent: [CallCause: UInt64] = Dictionary(
            uniqueKeysWithValues: CallCounts.causes.map { ($0.cause, counts[$0.counter]) })
        let parts: [(isOfDestination: Bool, isOfRefusals: Bool, failures: [CallCause: UInt64])] = [
            (false, false, sent), (false, true, [.refused: counts[.refused]]),
            (true, false, [.error: counts[.receivedErrors], .timeout: counts[.unanswered]]),
            (true, true, [.refused: counts[.denied]]),
        ]
        for part in parts {
            let calls: UInt64 = part.isOfDestination ? counts.received : counts.sent
            let failures: [CallCause: UInt64] = part.failures.filter { $0.value > 0 }
            // A long request is counted at its start, and fails in a later report.
            let all: UInt64 = max(calls, failures.values.max() ?? 0)
            for place in ["", node] where all > 0 {
                let aspect: Aspect = .init(
                    isOfDestination: part.isOfDestination, isOfRefusals: part.isOfRefusals, node: place)
                let hasRoom: Bool = place.isEmpty || self.streaks[pair]?.count ?? 0 < Self.aspectsMax
                guard self.streaks[pair]?[aspect] != nil || !failures.isEmpty && hasRoom else { continue }
                self.streaks[pair, default: [:]][aspect, default: Streak(began: time)]
                    .note(calls: all, failures: failures, at: time)
            }
        }
    }

    public mutating func tidy(at now: UInt64) {
        self.streaks = self.streaks.mapValues { $0.filter { !$0.value.isOver(at: now) } }.filter { !$0.value.isEmpty }
    }

    /// One for each pair, in order. All refusals have the cause `refused`.
    public var failing: [FailingCalls] {
        var found: [FailingCalls] = []
        for (pair, streaks) in self.streaks {
            let bad: [(key: Aspect, value: Streak)] = streaks.filter { aspect, streak in
                streak.badSlots >= 3 && streak.lastFailure >= streak.began + 15
                    && (aspect.isOfRefusals ? streak.share(ofLast: 3) >= 0.9 : streak.share(ofLast: 6) >= 0.1)
            }.map { $0 }
            // The caller's proxy knows more causes.
            func rank(_ aspect: Aspect) -> (Int, Int, Int, String) {
                (aspect.node.isEmpty ? 0 : 1, aspect.isOfRefusals ? 0 : 1, aspect.isOfDestination ? 1 : 0, aspect.node)
            }
            guard let (aspect, streak) = bad.min(by: { rank($0.key) < rank($1.key) }),
                let cause = streak.causes.max(by: { ($0.value, $0.key.rawValue) < ($1.value, $1.key.rawValue) })?.key
            else { continue }
            var one: FailingCalls = .init(
                pair, cause: cause, since: streak.began, last: streak.lastFailure,
                percent: Int((streak.share(ofLast: 3) * 100).rounded(.up)))
            if !aspect.node.isEmpty { one.nodes = Set(bad.map(\.key.node)).sorted() }
            found.append(one)
        }
        // The destination's proxy repeats what the caller's proxy says of a subset.
        let withSubsets: Set<CallPair> = Set(found.filter { !$0.pair.subset.isEmpty }.map(\.pair.withoutSubset))
        return found.filter { !withSubsets.contains($0.pair) }.sorted { $0.pair < $1.pair }
    }
}
