import APIClient
import AgentConfig
import HTTPAPI
import JSON
import NIOCore
import Threads
import Units

/// The state of a watch. It determines whether a response is new.
public struct WatchProgress: Sendable {
    private let kind: WatchDefinition.Kind
    private let takesOldEvents: Bool
    /// The index for the next blocking query. 0 requests an immediate response.
    public private(set) var index: UInt64 = 0
    private var hash = ""
    private var last: [UInt8]?
    /// The events that were seen, oldest first. Nil before the first answer.
    private var seenEvents: [String]?
    /// This is much more than the 256 that the cluster keeps, because a backup brings older events back.
    private static let mostEvents: Int = 4096
    private var failures: Int = 0

    /// - Parameter takesOldEvents: true to report events that exist when the watch begins.
    public init(_ kind: WatchDefinition.Kind, takesOldEvents: Bool = false) {
        self.kind = kind
        self.takesOldEvents = takesOldEvents
    }

    /// Returns the JSON for the handler, or nil when nothing has changed.
    public mutating func handle(_ answer: AgentReply) throws(WatchFailure) -> (index: UInt64, json: [UInt8])? {
        let isMissing = answer.status == 404 && (self.kind == .key || self.kind == .keyprefix)
        do throws(APIClientError) {
            if !isMissing { try answer.demandSuccess(mostBytes: 512) }
        } catch {
            throw WatchFailure("\(error)")
        }
        self.failures = 0
        if self.kind == .event { return try self.parseNewEvents(answer) }
        self.index = BlockingQuery.index(after: self.index, answered: answer.index)
        self.hash = answer.hash
        let json = isMissing ? Array("null".utf8) : try self.result(answer)
        if json == self.last { return nil }
        self.last = json
        return (answer.index, json)
    }

    /// Reports each event once. Indexes of events have no order, and their times begin anew after a restore.
    private mutating func parseNewEvents(_ answer: AgentReply) throws(WatchFailure) -> (index: UInt64, json: [UInt8])? {
        self.index = answer.index
        let events: [(id: String, json: JSONValue)]
        do throws(JSONError) {
            guard case .array(let list) = try JSONValue.parse(answer.body, maximumDepth: JSONLimit.answerDepth) else {
                throw JSONError("not a list")
            }
            events = list.map { (Self.id(of: $0), $0) }
        } catch {
            throw WatchFailure("the response is not a list of events: \(error.text)")
        }
        let isFirst = self.seenEvents == nil
        let seen: Set<String> = Set(self.seenEvents ?? [])
        let news: [(id: String, json: JSONValue)] = events.filter { !seen.contains($0.id) }
        let listed: Set<String> = Set(events.map(\.id))
        let unlisted: [String] = (self.seenEvents ?? []).filter { !listed.contains($0) }
        self.seenEvents = Array(unlisted.suffix(Self.mostEvents)) + events.map(\.id)
        if isFirst { return self.takesOldEvents ? (answer.index, answer.body) : nil }
        if news.isEmpty { return nil }
        var writer = JSONWriter()
        writer.array(news) { $0.value($1.json) }
        return (answer.index, Array(writer.finish().readableBytesView))
    }

    private static func id(of event: JSONValue) -> String {
        guard case .object(let fields) = event, case .string(let id)? = fields.first(where: { $0.name == "ID" })?.value
        else { return "" }
        return id
    }

    /// The query parameter that makes the next request wait for a change. Nil when the next request can't wait.
    public var position: String? {
        if !self.hash.isEmpty { return "hash=\(PercentEncoding.of(self.hash))" }
        return self.index == 0 ? nil : "index=\(self.index)"
    }

    /// Returns the time until the next attempt.
    public mutating func fail() -> Nanoseconds {
        self.failures += 1
        return Backoff(from: .seconds(5), to: .seconds(144)).pause(after: self.failures)
    }

    private func result(_ answer: AgentReply) throws(WatchFailure) -> [UInt8] {
        if self.kind == .key || self.kind == .keyprefix { return try self.pairs(answer) }
        let blank: (UInt8) -> Bool = { $0 <= 0x20 }
        var body = answer.body[...].drop(while: blank)
        while let byte = body.last, blank(byte) { body.removeLast() }
        return Array(body)
    }

    /// Returns the list of keys, or the single key. Like Consul's watches, each has a `Session` field, which the API
    /// omits while nobody holds the key.
    private func pairs(_ answer: AgentReply) throws(WatchFailure) -> [UInt8] {
        let pairs: [JSONValue]
        do throws(JSONError) {
            guard case .array(let list) = try JSONValue.parse(answer.body, maximumDepth: JSONLimit.answerDepth) else {
                throw JSONError("not a list")
            }
            pairs = list.map(Self.withSession)
        } catch {
            throw WatchFailure("the response is not a list of keys: \(error.text)")
        }
        var writer = JSONWriter()
        writer.value(self.kind == .key ? pairs.first ?? .null : .array(pairs))
        return Array(writer.finish().readableBytesView)
    }

    private static func withSession(_ pair: JSONValue) -> JSONValue {
        guard case .object(let fields) = pair, !fields.contains(where: { $0.name == "Session" }) else { return pair }
        return .object(fields + [JSONValue.Field(name: "Session", value: .string(""))])
    }
}

public struct WatchFailure: Error, Sendable, CustomStringConvertible {
    public var description: String
    public init(_ description: String) { self.description = description }
}

/// Repeats the query and passes each new result to `handle`. Ends when its task is cancelled or `handle` returns false.
public struct WatchLoop: Sendable {
    public var definition: WatchDefinition
    /// Sends a GET request. Cancelling the task ends the request.
    public var ask: @Sendable (_ target: String) async throws -> AgentReply
    /// Returns false to end the watch.
    public var handle: @Sendable (_ index: UInt64, _ json: [UInt8]) async -> Bool
    /// Gets the reason for a failure and the time until the next attempt. Returns false to end the watch.
    public var complain: @Sendable (_ reason: String, _ retry: Nanoseconds) async -> Bool
    /// True to report events that exist when the watch begins.
    public var takesOldEvents = false

    public init(
        _ definition: WatchDefinition, ask: @escaping @Sendable (String) async throws -> AgentReply,
        handle: @escaping @Sendable (UInt64, [UInt8]) async -> Bool,
        complain: @escaping @Sendable (String, Nanoseconds) async -> Bool
    ) {
        self.definition = definition
        self.ask = ask
        self.handle = handle
        self.complain = complain
    }

    public func run() async {
        var progress = WatchProgress(self.definition.kind, takesOldEvents: self.takesOldEvents)
        let target = self.definition.target
        let separator = target.contains("?") ? "&" : "?"
        while !Task.isCancelled {
            do {
                let answer = try await self.ask(progress.position.map { target + separator + $0 } ?? target)
                guard let news = try progress.handle(answer) else {
                    if progress.position == nil { try await Task.sleep(nanoseconds: 1_000_000_000) }
                    continue
                }
                if Task.isCancelled { return }
                guard await self.handle(news.index, news.json) else { return }
            } catch {
                if Task.isCancelled { return }
                let wait = progress.fail()
                guard await self.complain("\(error)", wait) else { return }
                try? await Task.sleep(nanoseconds: wait.rawValue)
            }
        }
    }
}
