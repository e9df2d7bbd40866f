import ClusterAPI
import FoundationEssentials
import NIOCore
import Protocol
import Synchronization
import Threads
import Units

/// The answers on a server that are too large for one message between nodes. The client agent fetches one part after the other, as
/// fast as its client reads, so it holds only one part at a time.
final class HeldAnswers: Sendable {
    private struct Held {
        let agent: String
        var body: ByteBuffer
        /// It follows the body.
        let stream: BodyStream?
        /// The body's memory is freed as a whole.
        let reservation: Quota.Reservation?
        var askedAt: ContinuousClock.Instant = .now
    }

    /// The method of a request for the next part. No route has it, so no client can send it.
    static let method: String = "PART"
    /// The method by which an agent says that its client has gone.
    static let dropping: String = "DROP"

    static let partSize: Int = 1 << 20
    /// An agent gives its client a minute to read. An agent of an older version never asks.
    private static let (firstTimeLimit, timeLimit): (Duration, Duration) = (.seconds(10), .seconds(80))

    private let held: Mutex<[String: Held]> = Mutex([:])

    /// The reservations of the responses bound this table.
    func hold(_ response: APIResponse, as id: String, for agent: String) {
        let answer = Held(agent: agent, body: response.body, stream: response.stream, reservation: response.reservation)
        self.held.withLock { $0[id] = answer }
        Task { [first = answer.askedAt] in await self.expire(id, heldAt: first) }
    }

    private func expire(_ id: String, heldAt: ContinuousClock.Instant) async {
        while let askedAt = self.held.withLock({ $0[id]?.askedAt }),
            askedAt.duration(to: .now) < (askedAt == heldAt ? Self.firstTimeLimit : Self.timeLimit)
        {
            try? await Task.sleep(for: .seconds(1))
        }
        self.held.withLock { $0[id] = nil }
    }

    func drop(_ id: String, for agent: String) {
        self.held.withLock { if $0[id]?.agent == agent { $0[id] = nil } }
    }

    /// - Returns: an empty part at the end. Nil if the answer is not held for this agent, or can't be read.
    func nextPart(of id: String, for agent: String) async -> ByteBuffer? {
        let found: (part: ByteBuffer, stream: BodyStream?)? = self.held.withLock { held in
            guard var answer = held[id], answer.agent == agent else { return nil }
            let part: ByteBuffer? = answer.body.readSlice(length: min(answer.body.readableBytes, Self.partSize))
            answer.askedAt = .now
            held[id] = answer
            return (part ?? ByteBuffer(), answer.stream)
        }
        guard var (part, stream) = found else { return nil }
        do {
            while part.readableBytes < Self.partSize, self.held.withLock({ $0[id]?.body.readableBytes }) == 0,
                let open = stream
            {
                if var piece = try await open.next() { part.writeBuffer(&piece) } else { stream = nil }
                if stream == nil {
                    self.held.withLock {
                        $0[id] = Held(agent: agent, body: ByteBuffer(), stream: nil, reservation: nil)
                    }
                }
            }
        } catch {
            self.held.withLock { $0[id] = nil }
            return nil
        }
        if part.readableBytes == 0 { self.held.withLock { $0[id] = nil } }
        return part
    }
}

/// The parts of an answer that the agent's server holds.
final class HeldParts: Sendable {
    private let id: String
    private let forwarder: any RequestForwarder
    private let timeout: Nanoseconds
    private let hasEnded: Atomic<Bool> = Atomic(false)

    init(of id: String, at forwarder: any RequestForwarder, timeout: Nanoseconds) {
        (self.id, self.forwarder, self.timeout) = (id, forwarder, timeout)
    }

    deinit {
        if self.hasEnded.load(ordering: .relaxed) { return }
        Task { [forwarder, timeout, request = self.request(HeldAnswers.dropping)] in
            _ = try? await forwarder.forward(request, retry: .never, timeout: timeout)
        }
    }

    func next() async throws -> ByteBuffer? {
        let answer: PeerHTTPResponse = try await self.forwarder.forward(
            self.request(HeldAnswers.method), retry: .never, timeout: self.timeout)
        guard answer.status == 200 else { throw APIError(500, "the server no longer has the rest of the answer") }
        self.hasEnded.store(answer.body.isEmpty, ordering: .relaxed)
        return answer.body.isEmpty ? nil : answer.body.withUnsafeBytes { ByteBuffer(bytes: $0) }
    }

    private func request(_ method: String) -> PeerHTTPRequest {
        var request: PeerHTTPRequest = PeerHTTPRequest()
        (request.method, request.target) = (method, self.id)
        return request
    }
}

extension APIResponse {
    /// The same answer with all of a stream in its body.
    func collected() async -> APIResponse {
        guard let stream = self.stream else { return self }
        var response: APIResponse = self
        response.stream = nil
        do {
            while var piece = try await stream.next() { response.body.writeBuffer(&piece) }
        } catch {
            return .text(500, "reading the answer failed: \(error)")
        }
        return response
    }
}
