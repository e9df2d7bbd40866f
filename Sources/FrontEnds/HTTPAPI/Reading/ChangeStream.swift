import ClusterAPI
import Fairness
import Forwarding
import NIOCore
import Threads
import Units

/// `GET …?stream`: sends the rows of a list and then each change, as Server-Sent Events (HTML Standard §9.2).
///
/// - `reset`, `{"Index":n}`: the client must discard its rows, because all rows follow. It comes first, unless the
///   client resumes.
/// - `put`, a row in the list's format: the row is new, or replaces the one with the same identity.
/// - `delete`, the fields that identify the row.
/// - `ready`, `{"Index":n}`: the client now has the complete list at this index.
///
/// Only the last event of a group has an id, which identifies the content of the rows. A client resumes by sending it
/// in `Last-Event-ID` or `?index`. If it has missed nothing, it gets `ready` immediately. A client that was
/// disconnected within a group has an older id, or none. A comment is sent when nothing has changed for a while.
///
/// The stream repeats a blocking query and has the same guarantees: if a row changes twice within a short time, the
/// client may see only one change, but it always sees the last state. A client agent sends the queries to its server.
///
/// Unchecked: the connection's single task requests one piece after another.
final class ChangeStream: @unchecked Sendable {
    private let api: HTTPAPI
    private let request: APIRequest
    private let kind: ListKind
    private let slot: Quota.Reservation
    /// The client's rows: a digest of each row by its identity. The keys are bytes, because `String` treats some texts
    /// with different bytes as equal.
    private var known: [ByteKey: UInt64] = [:]
    /// Counts `known`, if it is large.
    private var knownBytes: Quota.Reservation?
    private var index: UInt64
    private var next: ByteBuffer?

    private static let wait = 20
    private static let pause = Nanoseconds.seconds(1)
    /// The wait between a change and the next query, so that a list that changes all the time is not created again for
    /// each change.
    private static let interval = Nanoseconds.milliseconds(50)

    /// - Throws: 400 if the path is not such a list, 429 if too many requests are waiting.
    init(_ api: HTTPAPI, _ request: APIRequest) throws(APIError) {
        guard request.method == .get, let kind = request.route?.stream, kind.hasRows(with: request.query) else {
            throw APIError(
                400,
                "?stream is not supported for this path, only for "
                    + "keys, nodes, services, health, checks, sessions and the journal")
        }
        self.slot = try api.startWaiting(request)
        self.api = api
        self.request = request
        self.kind = kind
        self.index = 0
    }

    /// Returns the headers with the stream, or the list's error.
    func response() async throws(APIError) -> APIResponse {
        let wanted = self.request.lastEventID.isEmpty ? self.request.query["index"] : self.request.lastEventID
        let answer = await self.api.respond(to: try self.question(after: nil)).collected()
        guard let rows = self.rows(of: answer) else { return answer }
        if rows.count > self.api.settings.maximumStreamRows {
            let bound = "the limit is \(self.api.settings.maximumStreamRows): request a part of the list"
            throw APIError(400, "?stream: the list has \(rows.count) rows, \(bound)")
        }
        try self.reserve(rows: rows.count)
        self.index = Self.index(of: answer)
        var events = self.changes(rows)
        if wanted == self.id {
            events = []
        } else {
            events.insert(Event(name: "reset", data: self.position), at: 0)
        }
        events.append(Event(name: "ready", data: self.position))
        // The id that the client sent does not identify rows that it must discard.
        self.next = self.encoded(events, forgetsID: events.count > 1)
        var response = APIResponse().with("Content-Type", "text/event-stream").with("Cache-Control", "no-store")
        response.stream = BodyStream { await self.piece() }
        return response
    }

    private func reserve(rows: Int) throws(APIError) {
        let (size, lane): (Int, Lane) = (128 * rows, self.request.lane)
        self.knownBytes = nil
        if size <= HTTPAPI.unreservedBytes { return }
        self.knownBytes = self.api.settings.responseBytes.reserve(size, for: lane.account.owner)
        if self.knownBytes == nil { throw self.api.refusal(of: lane, by: .responseBytes) }
    }

    // MARK: - Pieces

    private var isOver: Bool { Task.isCancelled || self.request.connection?.ending != nil }

    /// Returns the next events or a comment. Nil when the client has disconnected or the server is shutting down. This
    /// runs outside the event loop, because a long list would delay the loop's other connections.
    private func piece() async -> ByteBuffer? {
        if let first = self.next {
            self.next = nil
            return first
        }
        return await withTaskExecutorPreference(self.api.executor(for: self.request)) {
            await self.look()
        }
    }

    private func look() async -> ByteBuffer? {
        guard await self.request.pause(Self.interval), !self.isOver,
            let question = try? self.question(after: self.index)
        else { return nil }
        let answer = await self.api.respond(to: question).collected()
        if self.isOver { return nil }
        guard let rows = self.rows(of: answer) else {
            // The caller has lost the right to see the list.
            if answer.isRefusal { return nil }
            // Usually there is no leader. The connection stays open, and the comment shows the client that the server
            // still works.
            guard await self.request.pause(Self.pause) else { return nil }
            return ByteBuffer(string: ": \(answer.status), trying again\n\n")
        }
        // The list has become too long. The client gets the error when it reconnects.
        if rows.count > self.api.settings.maximumStreamRows { return nil }
        do { try self.reserve(rows: rows.count) } catch { return nil }
        self.index = Self.index(of: answer)
        let events = self.changes(rows)
        return events.isEmpty ? ByteBuffer(string: ": \(self.index)\n\n") : self.encoded(events, forgetsID: false)
    }

    /// Returns the request for the list, without the parameters for the stream.
    private func question(after index: UInt64?) throws(APIError) -> APIRequest {
        let dropped = ["stream", "index", "wait", "pretty"]
        var parameters = self.request.query.parameters.filter { !dropped.contains($0.name) }
        if let index {
            parameters.append(.init(name: "index", value: "\(index)"))
            parameters.append(.init(name: "wait", value: "\(Self.wait)s"))
        }
        return try self.request.asking(with: parameters)
    }

    // MARK: - Differences

    /// Nil when the answer is an error. A missing key, which has status 404 with an index, counts as a list without rows.
    private func rows(of answer: APIResponse) -> [(identity: JSONValue, row: JSONValue)]? {
        if answer.status == 404, Self.index(of: answer) > 0 { return [] }
        guard answer.status == 200,
            let value = try? JSONValue.parse(Array(answer.body.readableBytesView), maximumDepth: JSONLimit.answerDepth)
        else {
            return nil
        }
        return self.kind.rows(of: value)
    }

    private struct Event {
        var name: StaticString
        var data: String
    }

    /// Returns the events that change the client's rows to these.
    private func changes(_ rows: [(identity: JSONValue, row: JSONValue)]) -> [Event] {
        var found: [ByteKey: UInt64] = [:]
        found.reserveCapacity(rows.count)
        var puts: [Event] = []
        for (identity, row) in rows {
            let name = ByteKey(Array(Self.text(identity).utf8))
            let text = Self.text(row)
            let digest = Self.digest(text)
            found[name] = digest
            if self.known[name] != digest { puts.append(Event(name: "put", data: text)) }
        }
        let gone = self.known.keys.filter { found[$0] == nil }.sorted()
        self.known = found
        return gone.map { Event(name: "delete", data: String(decoding: $0.bytes, as: UTF8.self)) } + puts
    }

    private var position: String { "{\"Index\":\(self.index)}" }

    /// The id is the same for the same rows on every server. The index alone would not be enough, because it can repeat
    /// in another history.
    private var id: String {
        let digest = self.known.values.reduce(UInt64(self.known.count)) { $0 &+ $1 }
        return "\(self.index)-\(String(digest, radix: 16))"
    }

    private func encoded(_ events: [Event], forgetsID: Bool) -> ByteBuffer {
        var buffer = ByteBuffer()
        for (position, event) in events.enumerated() {
            if position == 0, forgetsID { buffer.writeString("id:\n") }
            if position == events.count - 1 { buffer.writeString("id: \(self.id)\n") }
            buffer.writeString("event: \(event.name)\ndata: \(event.data)\n\n")
        }
        return buffer
    }

    /// The FNV-1a hash of the bytes.
    private static func digest(_ text: String) -> UInt64 {
        text.utf8.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x0100_0000_01B3 }
    }

    private static func text(_ value: JSONValue) -> String {
        var writer = JSONWriter(capacity: 256)
        writer.value(value)
        let buffer = writer.finish()
        // Compact JSON contains no newlines except the last.
        return String(decoding: buffer.readableBytesView.filter { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    }

    private static func index(of answer: APIResponse) -> UInt64 {
        if let index = answer.mark?.index { return max(index, 1) }
        return answer.headers.first { $0.name == "X-Consul-Index" }.flatMap { UInt64($0.value) } ?? 0
    }
}
