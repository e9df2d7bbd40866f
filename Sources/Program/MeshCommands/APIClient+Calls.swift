import APIAnswers
import APIClient
import ArgumentParser
import CallRecord
import Glibc
import JSON
import MeshPolicy
import NIOCore
import Terminal
import Units

/// The calls of this datacenter and of the linked ones, which share its intentions.
struct MeshCalls {
    /// One row for each source and destination.
    var rows: [CallRow] = []
    /// Sentences on what the records lack.
    var notes: [String] = []
    /// True if a planned change takes some access away, and why it may stop callers that the rows lack.
    var restricts: Bool = false
    var doubts: [String] = []
    var isComplete: Bool = true
    var fallback: Intention.Action = .deny
    /// The services that no datacenter knows.
    var unknown: [String] = []

    /// - Parameter datacenter: nil for the one that was asked first.
    fileprivate mutating func add(_ list: CallList, of datacenter: String?) {
        let notes: [String] = list.Record.Notes.map { note in datacenter.map { "In \($0): \(note)" } ?? note }
        self.notes += notes
        self.isComplete = self.isComplete && list.Record.Complete
        if let restricted = list.Restricted, !restricted.isEmpty {
            let silent: [CallCoverage.Proxy] = list.Record.Silent.filter {
                restricted.contains(Intention.anyone) || $0.Services.contains(where: restricted.contains)
            }
            var reasons: [String] = silent.prefix(1).map { "those of \($0.ID), because \($0.Reason.text)" }
            if !list.Record.Current { reasons.append("no leader tells the latest ones") }
            if list.Record.MayHide { reasons.append("the token may not read all of them") }
            self.doubts += reasons.map { reason in datacenter.map { "in \($0), \(reason)" } ?? reason }
            self.restricts = true
        }
        self.unknown =
            datacenter == nil ? list.Unknown ?? [] : self.unknown.filter { list.Unknown?.contains($0) == true }
        if datacenter == nil { self.fallback = Intention.Action(rawValue: list.Default) ?? .deny }
        for var row in list.Pairs where !row.Source.isEmpty && row.DestinationPeer == nil {
            if row.SourcePeer == nil { row.SourceDatacenter = row.SourceDatacenter ?? datacenter }
            row.DestinationDatacenter = row.DestinationDatacenter ?? datacenter
            self.rows.append(row)
        }
    }

    /// The records at both ends have a call between datacenters. That of the destination knows whether it was admitted.
    fileprivate mutating func dropRepeats(others: [String]) {
        func names(_ row: CallRow) -> [String?] {
            let places: [String?] = [row.SourceDatacenter, row.DestinationDatacenter]
            return [row.Source, row.SourcePeer, row.Destination] + places.map { others.contains($0 ?? "") ? $0 : nil }
        }
        var places: [[String?]: Int] = [:]
        var kept: [CallRow] = []
        for row in self.rows {
            guard let place = places[names(row)] else {
                places[names(row)] = kept.count
                kept.append(row)
                continue
            }
            if (row.Denied, row.Calls) > (kept[place].Denied, kept[place].Calls) { kept[place] = row }
        }
        self.rows = kept
    }
}

/// The body of `POST /v1/connect/calls/plan`.
struct PlannedChange {
    /// As JSON.
    var entries: [String] = []
    var deletedEntries: [String] = []
    /// An intention without an action is deleted.
    var intentions: [(source: String, destination: String, action: Intention.Action?)] = []

    var body: [UInt8] {
        get throws {
            let single: [[String: String]] = self.intentions.map {
                ["Source": $0.source, "Destination": $0.destination, "Action": $0.action?.rawValue].compactMapValues {
                    $0
                }
            }
            let fields: [String] = [
                #""Entries":[\#(self.entries.joined(separator: ","))]"#,
                #""DeletedEntries":\#(try JSONText.of(self.deletedEntries))"#,
                #""Intentions":\#(try JSONText.of(single))"#,
            ]
            return Array("{\(fields.joined(separator: ","))}".utf8)
        }
    }
}

struct SinceOption: ParsableArguments {
    @Option(
        name: .customLong("since"),
        help: .init("How far to look back, such as 10m or 30d; 35d by default.", valueName: "duration"))
    var text: String = "35d"
}

extension APIClient {
    /// - Parameter change: asks only for the pairs that it concerns.
    func meshCalls(since: String, after change: PlannedChange? = nil, timeout: TimeAmount = .seconds(30)) async throws
        -> MeshCalls
    {
        let body: [UInt8]? = try change?.body
        @Sendable func ask(_ client: APIClient) async throws -> CallList {
            try await client.demand(
                body == nil ? .GET : .POST, body == nil ? "/v1/connect/calls" : "/v1/connect/calls/plan",
                query: [("since", since)], body: body, timeout: timeout, failing: "Error reading the record of calls"
            ).decoded(CallList.self)
        }
        var calls: MeshCalls = .init()
        let own: CallList = try await ask(self)
        calls.add(own, of: nil)
        let questions: [(String, Task<CallList, any Error>)] = own.OtherDatacenters.map { name in
            var far: APIClient = self
            far.datacenter = name
            return (name, Task { [far] in try await ask(far) })
        }
        for (name, question) in questions {
            do {
                calls.add(try await question.value, of: name)
            } catch {
                let note: String = "The calls in \(name) are missing: \(error)"
                (calls.notes, calls.isComplete) = (calls.notes + [note], false)
                if calls.restricts { calls.doubts.append("\(name) has not told its calls") }
            }
        }
        calls.dropRepeats(others: own.OtherDatacenters)
        return calls
    }

    /// Sentences on the callers that a change would stop. A deny may be urgent, so this gives up soon, and refuses nothing.
    /// - Parameter isCertain: false if the real change may leave them some requests.
    func stoppedCallers(by change: PlannedChange, isCertain: Bool = true) async -> [String] {
        let calls: MeshCalls
        do {
            calls = try await self.meshCalls(since: "35d", after: change, timeout: .seconds(2))
        } catch {
            // Consul lacks the route. The write reports an invalid change, or a missing right.
            if let status = (error as? APIClientError)?.refusal?.status, (400..<429).contains(status) { return [] }
            return ["it is unknown which callers this stops: the record of calls did not respond"]
        }
        let cut: [CallRow] = calls.rows.filter { $0.Cuts == true }.sorted { $0.LastSeen > $1.LastSeen }
        let lines: [String] = cut.prefix(10).map { row in
            let verb: String = row.Then == "denied" && isCertain ? "stops the calls" : "may stop some requests"
            let open: String = row.Open > 0 ? ", \(row.Open) open" : ""
            return
                "this \(verb) of \(row.sourceText) to \(row.destinationText): \(row.Calls) seen\(open), the last one \(row.lastSeenText)"
        }
        let more: [String] =
            cut.count > 10 ? ["and those of \(cut.count - 10) more pairs. serai intention plan lists all"] : []
        return (lines + more + calls.doubts.map { "this may stop callers that are not known: \($0)" }).map(\.printable)
    }

    /// The pairs whose calls keep failing. Empty for Consul, which lacks the route. Nil if no leader has responded.
    func failingCalls(from source: String? = nil, to destination: String? = nil) async -> [FailingRow]? {
        let query: [(String, String?)] = [("source", source), ("destination", destination)].filter { $0.1 != nil }
        let reply: AgentReply? = try? await self.send(
            .GET, "/v1/connect/calls", query: query + [("failing", nil)], timeout: .seconds(1))
        if let reply, (400..<429).contains(reply.status) { return [] }
        guard let list = try? reply?.decoded(CallList.self), list.Record.Current else { return nil }
        return list.Failing
    }
}

extension FailingRow {
    static let unknown: String = "it is unknown whether real calls fail, because the leader has not responded"
}

extension CallRow {
    /// Such as `now` or `3h 12m ago`.
    var lastSeenText: String {
        let age: UInt64 = UInt64(clamping: time(nil)).less((RFC3339.parse(self.LastSeen) ?? 0) / 1_000_000_000)
        return self.Open > 0 || age < 20 ? "now" : "\(TimeText.span(seconds: age)) ago"
    }
}
