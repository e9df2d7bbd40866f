import NIOCore
import Threads
import Units

/// Follows one resource with blocking queries. Continues after the agent was unavailable.
public struct BlockingQuery: Sendable {
    private let api: any AgentAPI
    private let path: String
    private let query: [(String, String?)]
    private let body: [UInt8]?
    private let wait: Int64
    private let isHashed: Bool

    private static let backoff: Backoff = .init(from: .milliseconds(50), to: .milliseconds(2500), jitter: 1)

    /// - Parameters:
    ///   - body: nil for GET requests. Otherwise they are POST requests.
    ///   - wait: in seconds.
    ///   - isHashed: true when the agent identifies a version by a hash of the response instead of an index.
    public init(
        api: any AgentAPI, path: String, query: [(String, String?)] = [], body: [UInt8]? = nil, wait: Int64 = 300,
        isHashed: Bool = false
    ) {
        self.api = api
        self.path = path
        self.query = query
        self.body = body
        self.wait = wait
        self.isHashed = isHashed
    }

    /// Runs until it is cancelled. `failed` gets each error and the number of consecutive failures.
    public func run<Value: Decodable & Sendable>(
        _ type: Value.Type, _ take: @Sendable (Value) async -> Void, failed: @Sendable (any Error, Int) async -> Void
    ) async {
        var index: UInt64 = 0
        var hash = ""
        var failures = 0
        while !Task.isCancelled {
            var query = self.query
            if self.isHashed, !hash.isEmpty { query.append(("hash", hash)) }
            if !self.isHashed, index > 0 { query.append(("index", "\(index)")) }
            query.append(("wait", "\(self.wait)s"))
            do {
                let began = ContinuousClock.now
                let (value, reply) = try await self.api.ask(
                    type, self.path, query: query, body: self.body, timeout: .seconds(self.wait + 40))
                let isNew = self.isHashed ? reply.hash != hash : reply.index != index
                index = Self.index(after: index, answered: reply.index)
                hash = reply.hash
                failures = 0
                await take(value)
                // If the agent responds without waiting, limit the rate of requests.
                if !isNew, ContinuousClock.now - began < .seconds(1) { try await Task.sleep(for: .seconds(1)) }
            } catch {
                if Task.isCancelled { return }
                failures += 1
                // After a link has returned, the index may be the old one.
                if (error as? APIClientError)?.refusal?.cause == .noPath { index = 0 }
                await failed(error, failures)
                try? await Self.backoff.sleep(after: failures)
            }
        }
    }

    /// The index for the next query. A lower one means that the state was restored from a snapshot. Then the query starts
    /// again from 0 (see Consul's documentation of blocking queries).
    public static func index(after asked: UInt64, answered: UInt64) -> UInt64 { answered < asked ? 0 : answered }
}
