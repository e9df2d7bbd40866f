import AccessPolicy
import ClusterAPI
import Forwarding
import HTTPAPI
import JSON
import MeshPolicy
import NIOCore
import Pattern
import Protocol
import Registry
import Synchronization
import Units

/// A message to all or some nodes of the cluster (see Consul's API documentation, "Event"). The cluster stores each
/// event with its payload as a document.
struct UserEvent: Sendable, Equatable {
    /// A UUID.
    var id = ""
    var name: String
    var payload: [UInt8] = []
    /// Regular expressions for a node, one of its services, and a tag of that service. "" matches everything.
    var nodeFilter = ""
    var serviceFilter = ""
    var tagFilter = ""
    /// The index of the log entry that stored the event, so that later events have greater values. 0 before it is stored.
    var time: UInt64 = 0

    static let kind = "event"
    /// The number of stored events. Consul's agents keep the same number.
    static let kept: UInt32 = 256
    /// The maximum total size of name, filters and payload in bytes. Consul's gossip allows 512 including its own overhead.
    static let largest = 512

    init(name: String) { self.name = name }

    /// The reason why the event is invalid, or nil.
    var complaint: String? {
        if !self.tagFilter.isEmpty, self.serviceFilter.isEmpty {
            return "Cannot provide tag filter without service filter"
        }
        let filters = [("node", self.nodeFilter), ("service", self.serviceFilter), ("tag", self.tagFilter)]
        for (what, filter) in filters {
            do throws(PatternError) { _ = try Pattern(filter) } catch { return "Invalid \(what) filter: \(error)" }
        }
        let size = self.name.utf8.count + self.payload.count + filters.reduce(0) { $0 + $1.1.utf8.count }
        if size > Self.largest {
            return "name, filters and payload of an event have \(size) bytes together, the limit is \(Self.largest)"
        }
        return nil
    }

    /// Derives an event's id from the number of its request, so that a repeated request has the same id.
    static func id(of number: RequestNumber) -> String {
        let sequence = SplitMix64.scrambled(number.sequence)
        return randomUUID(
            of: (SplitMix64.scrambled(number.client), SplitMix64.scrambled(number.client ^ sequence)))
    }

    /// The index of a list that ends with this event: the exclusive-or of both halves of the event's id. Consul's
    /// clients use it to identify the last event that they have seen. These indexes are in no particular order.
    var index: UInt64 {
        let digits = self.id.utf8.filter { $0 != UInt8(ascii: "-") }
        let halves = [digits.prefix(16), digits.suffix(16)].map {
            UInt64(String(decoding: $0, as: UTF8.self), radix: 16) ?? 0
        }
        return halves[0] ^ halves[1]
    }
}

// MARK: - Recipients

extension UserEvent {
    /// Consul's documentation says that the filter applies to service names, but Consul uses their ids. Here either may match.
    func concerns(node: String, services: [LogService]) -> Bool {
        // `consul exec` sends this event. Remote execution is not supported, and Consul's lists omit the event too.
        guard self.name != "_rexec", Self.matches(self.nodeFilter, [node]) else { return false }
        if self.serviceFilter.isEmpty { return true }
        return services.contains { service in
            Self.matches(self.serviceFilter, [service.id, service.name])
                && (self.tagFilter.isEmpty || Self.matches(self.tagFilter, service.tags))
        }
    }

    private static func matches(_ filter: String, _ texts: [String]) -> Bool {
        if filter.isEmpty { return true }
        guard let pattern = try? Pattern(filter) else { return false }
        return texts.contains { pattern.matches(in: $0) }
    }
}

/// Remembers which events concern this node. Like in Consul's agents, that is decided once, when an event is first
/// seen. So a service that is registered later does not get old events.
final class EventDecisions: Sendable {
    /// By event id. A caller may see only some events, so an event that is missing in one list keeps its decision.
    private let verdicts: Mutex<[String: (time: UInt64, applies: Bool)]> = Mutex([:])

    /// - Parameter services: is called only if an event is new.
    func concerning(node: String, among events: [UserEvent], _ services: () -> [LogService]) -> [UserEvent] {
        self.verdicts.withLock { verdicts in
            if verdicts.count > 3 * Int(UserEvent.kept) {
                let oldest: UInt64 = verdicts.values.map(\.time).sorted(by: >)[Int(UserEvent.kept)]
                // After a restore, the stored events may have the lowest times.
                let listed: Set<String> = Set(events.map(\.id))
                verdicts = verdicts.filter { $0.value.time > oldest || listed.contains($0.key) }
            }
            var known: [LogService]?
            return events.filter { event in
                if let verdict = verdicts[event.id] { return verdict.applies }
                known = known ?? services()
                let applies: Bool = event.concerns(node: node, services: known ?? [])
                verdicts[event.id] = (event.time, applies)
                return applies
            }
        }
    }
}

/// Decodes the lists of a server. Each watcher of a node gets the same list, so the last one is kept.
final class EventLists: Sendable {
    private let last: Mutex<(body: ByteBuffer, events: [UserEvent])?> = Mutex(nil)

    func events(in body: ByteBuffer) throws(JSONError) -> [UserEvent] {
        if let last = self.last.withLock({ $0 }), last.body == body { return last.events }
        guard case .array(let rows) = try JSONValue.parse(Array(buffer: body)) else { throw JSONError("not a list") }
        var events: [UserEvent] = []
        for row in rows { events.append(try UserEvent(row)) }
        self.last.withLock { [events] in $0 = (body, events) }
        return events
    }
}

/// Keeps the last response for each path and name, while a request selects the same events. A server then does not send a long
/// list to an agent again.
final class EventResponses: Sendable {
    private struct Key: Hashable, Sendable {
        let path: [UInt8]
        let name: String
        let isPretty: Bool
    }

    private struct Entry: Sendable {
        let events: [UserEvent]
        let response: APIResponse
    }

    private let entries: Mutex<SizedCache<Key, Entry>> = Mutex(SizedCache(limit: 1 << 20))

    /// - Parameter events: those that the caller may see.
    func response(to request: APIRequest, listing events: [UserEvent]) -> APIResponse {
        let key = Key(path: request.path, name: request.query["name"], isPretty: request.isPretty)
        if let known = self.entries.withLock({ $0.value(for: key) }), known.events == events { return known.response }
        var response: APIResponse = .json(request, capacity: events.count * 256) { writer in
            writer.array(events) { $0.event($1) }
        }
        guard response.status == 200, !events.isEmpty else { return response }
        response.cached = CachedBody(response.body)
        let entry = Entry(events: events, response: response)
        let bytes: Int = 512 + key.name.utf8.count + response.body.capacity + response.body.readableBytes
        self.entries.withLock { $0.store(entry, for: key, bytes: bytes) }
        return response
    }
}

// MARK: - JSON

extension UserEvent {
    init(_ json: JSONValue) throws(JSONError) {
        let fields = try JSONFields(json, type: "agent.UserEvent")
        self.id = try fields.string("ID")
        self.name = try fields.string("Name")
        self.payload = try fields.bytes("Payload")
        self.nodeFilter = try fields.string("NodeFilter")
        self.serviceFilter = try fields.string("ServiceFilter")
        self.tagFilter = try fields.string("TagFilter")
        self.time = try fields.uint64("LTime")
    }

    /// Nil when the document has a format of a later version.
    init?(_ document: Document) {
        guard let json = try? JSONValue.parse(document.body), var event = try? UserEvent(json) else { return nil }
        event.time = document.createIndex
        self = event
    }
}

extension JSONWriter {
    mutating func event(_ event: UserEvent) {
        self.object { writer in
            writer.field("ID", event.id)
            writer.field("Name", event.name)
            writer.field("Payload") { $0.base64(event.payload) }
            writer.field("NodeFilter", event.nodeFilter)
            writer.field("ServiceFilter", event.serviceFilter)
            writer.field("TagFilter", event.tagFilter)
            writer.field("Version", 1)
            writer.field("LTime", event.time)
        }
    }
}

extension UserEvent: ProtectedRow {
    func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.event, self.name)) }
}
