import CallRecord
import JSON
import Units

private func text(_ time: UInt64) -> String { RFC3339.format(second: Int(clamping: time)) }

/// The calls of one pair.
public struct CallRow: Codable, Sendable {
    /// Empty for connections without mutual TLS.
    public var Source: String
    public var SourceDatacenter: String?
    public var SourcePeer: String?
    public var Destination: String
    public var DestinationDatacenter: String?
    public var DestinationPeer: String?
    public var Subset: String?
    public var Open: UInt64
    public var Calls: UInt64
    public var Requests: UInt64
    public var Connections: UInt64
    public var Denied: UInt64
    public var Failed: UInt64
    /// By `CallCause`.
    public var Failures: [String: UInt64]
    /// False if the intentions have denied all of them.
    public var Admitted: Bool
    public var FirstSeen: String
    public var LastSeen: String
    /// Only in a plan: `allowed`, `denied` or `some requests`, before the change and after it.
    public var Now: String?
    public var Then: String?
    /// Only in a plan: true if calls that pass now may be denied then.
    public var Cuts: Bool?

    public init(_ pair: CallPair, _ row: CallTable.Row, open: UInt64) {
        (self.Source, self.Destination, self.Subset) = (pair.source, pair.destination, pair.subset.nilIfEmpty)
        (self.SourcePeer, self.DestinationPeer) = (
            CallPair.peer(at: pair.sourcePlace), CallPair.peer(at: pair.destinationPlace)
        )
        self.SourceDatacenter = self.SourcePeer == nil ? pair.sourcePlace.nilIfEmpty : nil
        self.DestinationDatacenter = self.DestinationPeer == nil ? pair.destinationPlace.nilIfEmpty : nil
        let counts: CallCounts = row.counts
        (self.Open, self.Calls, self.Requests) = (open, counts.calls, counts.requests)
        (self.Connections, self.Denied, self.Failed) = (counts.connections, counts.denied, counts.failed)
        self.Failures = Dictionary(uniqueKeysWithValues: counts.failures.map { ($0.key.rawValue, $0.value) })
        (self.Admitted, self.FirstSeen, self.LastSeen) = (
            counts.isAdmitted || open > 0, text(row.first), text(row.last)
        )
    }

    public var sourceText: String {
        if self.Source.isEmpty { return "(no certificate)" }
        return CallPair.text(
            self.Source, at: self.SourcePeer.map(CallPair.place(ofPeer:)) ?? self.SourceDatacenter ?? "")
    }

    public var destinationText: String {
        let place: String = self.DestinationPeer.map(CallPair.place(ofPeer:)) ?? self.DestinationDatacenter ?? ""
        return CallPair.text(self.Destination, at: place) + (self.Subset.map { " (subset \($0))" } ?? "")
    }
}

/// Calls that keep failing.
public struct FailingRow: Codable, Sendable {
    public var Source: String
    public var SourcePeer: String?
    public var Destination: String
    public var Subset: String?
    public var Cause: CallCause
    public var Since: String
    public var Percent: Int
    public var Text: String
    /// The change before the failure, and its index for `serai undo`.
    public var Change: String?
    public var ChangeIndex: UInt64?

    public init(_ one: FailingCalls) {
        (self.Source, self.Destination) = (one.pair.source, one.pair.destination)
        (self.SourcePeer, self.Subset) = (CallPair.peer(at: one.pair.sourcePlace), one.pair.subset.nilIfEmpty)
        (self.Cause, self.Since, self.Percent, self.Text) = (one.cause, text(one.since), one.percent, one.text)
        (self.Change, self.ChangeIndex) = (one.change?.text, one.change?.index)
    }

    /// With the change.
    public var sentence: String {
        guard let change = self.Change, let index = self.ChangeIndex else { return self.Text }
        return "\(self.Text). Before that, \(change): serai undo \(index)"
    }
}

/// What an answer from the record of calls may lack.
public struct CallCoverage: Codable, Sendable {
    public struct Proxy: Codable, Sendable {
        public var ID: String
        /// Nil if the token may not read it.
        public var Node: String?
        public var Services: [String]
        public var Reason: CallSummary.Silence.Reason

        public init(_ silence: CallSummary.Silence, showsNode: Bool) {
            (self.ID, self.Node) = (silence.id, showsNode ? silence.node : nil)
            (self.Services, self.Reason) = (silence.services, silence.reason)
        }
    }

    /// Where the counts begin.
    public var Since: String
    /// True if no call of the time that was asked for is missing or hidden, except as `Stopped` says.
    public var Complete: Bool
    /// When the record began, or its last gap ended.
    public var CompleteSince: String
    /// The first 100 services of which a proxy has stopped or lost its agent in that time, with `*` for unknown ones.
    /// A call is missing if neither end has reported it.
    public var Stopped: [String]
    /// False if no leader has answered.
    public var Current: Bool
    /// The first 100 that don't report.
    public var Silent: [Proxy]
    public var SilentCount: Int
    /// True if the token may not see all callers.
    public var MayHide: Bool
    /// The same for people. The first one says since when the record is complete.
    public var Notes: [String]

    /// - Parameters:
    ///   - start: the time that was asked for.
    ///   - gaps: when calls of each service were last missed. The name is empty for any.
    ///   - stops: likewise, when one of its proxies last stopped.
    public init(
        _ summary: CallSummary, start: UInt64, gaps: [String: UInt64], stops: [String: UInt64], silent: [Proxy],
        mayHide: Bool
    ) {
        let whole: UInt64 = max(summary.began, gaps.values.max() ?? start)
        (self.Since, self.CompleteSince) = (text(max(summary.start, summary.began)), text(whole))
        (self.Current, self.MayHide) = (summary.isCurrent, mayHide)
        (self.Silent, self.SilentCount) = (Array(silent.prefix(100)), silent.count)
        self.Complete = whole <= start && gaps.isEmpty && silent.isEmpty && summary.isCurrent && !mayHide
        self.Stopped = stops.keys.sorted().prefix(100).map { $0.isEmpty ? "*" : $0 }
        let isWhole: Bool = stops.isEmpty && silent.isEmpty && summary.isCurrent && !mayHide
        let exception: String = isWhole ? "." : ", with these exceptions."
        if gaps.isEmpty {
            let early: String = summary.began > start ? ", its beginning" : ""
            self.Notes = ["The record is complete since \(text(whole))\(early)\(exception)"]
        } else {
            let whose: String = gaps[""] == nil ? Self.names(in: gaps) : "any service"
            self.Notes = [
                "The record is complete since \(text(whole))\(exception)",
                "It began at \(text(summary.began)). In between, calls of \(whose) may be missing.",
            ]
        }
        if !summary.isCurrent { self.Notes.append("No leader responds, so the latest calls are missing.") }
        for proxy in silent.prefix(5) {
            let place: String = proxy.Node.map { " on \($0)" } ?? ""
            self.Notes.append("Calls of \(proxy.ID)\(place) may be missing: \(proxy.Reason.text).")
        }
        if silent.count > 5 { self.Notes.append("So may those of \(silent.count - 5) more.") }
        if let time = stops.values.max() {
            let whose: String = stops[""] == nil ? "Proxies of \(Self.names(in: stops))" : "Proxies"
            self.Notes.append(
                "\(whose) have stopped or lost their agent, last at \(text(time)). "
                    + "Their last calls count only if the proxy at the other end has reported them.")
        }
        if mayHide { self.Notes.append("Calls of services that the token may not read are hidden.") }
    }

    private static func names(in times: [String: UInt64]) -> String {
        times.keys.sorted().prefix(5).joined(separator: ", ") + (times.count > 5 ? " and others" : "")
    }
}

/// `/v1/connect/calls` and its plan.
public struct CallList: Codable, Sendable {
    public var Pairs: [CallRow]
    public var Failing: [FailingRow]
    public var Record: CallCoverage
    /// `allow` or `deny`: it applies if no intention matches.
    public var Default: String
    /// The linked datacenters. Each has a record of its own.
    public var OtherDatacenters: [String]
    /// Only in a plan: the services of the change that are neither in the catalog nor in the record.
    public var Unknown: [String]?
    /// Only in a plan: the destinations at which some caller, seen or not, would lose access. `*` stands for all.
    public var Restricted: [String]?

    public init(_ pairs: [CallRow], failing: [FailingRow], _ record: CallCoverage, default: String, others: [String]) {
        (self.Pairs, self.Failing, self.Record) = (pairs, failing, record)
        (self.Default, self.OtherDatacenters) = (`default`, others)
    }
}

/// `/v1/internal/traffic`: the calls that the callers' proxies have counted.
public struct TrafficList: Encodable, Sendable {
    struct Pair: Encodable {
        var Source: String
        var Destination: String
        var Subset: String?
        var Requests: UInt64
        var Failures: UInt64
        var Refusals: UInt64
        var Connections: UInt64
    }

    var Seconds: UInt64
    var MissingServers: [String]
    var Pairs: [Pair]

    public init(_ traffic: [CallPair: CallCounts], seconds: UInt64, isCurrent: Bool) {
        self.Pairs = traffic.sorted { $0.key < $1.key }.map {
            Pair(
                Source: $0.source, Destination: $0.destination, Subset: $0.subset.nilIfEmpty, Requests: $1[.requests],
                Failures: $1.sentInVain, Refusals: $1[.refused], Connections: $1[.connections])
        }
        (self.Seconds, self.MissingServers) = (seconds, isCurrent ? [] : ["the leader"])
    }
}
