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
        var stream: BodyStream?
        /// The body's memory is freed as a whole.
        var reservation: Quota.Reservation?
        /// How long the agent may be silent.
        let timeLimit: Duration
        var expiry: ContinuousClock.Instant = .now + HeldAnswers.lease
    }

    /// The method of a request for the next part. No route has it, so no client can send it.
    static let method: String = "PART"
    /// The method by which an agent says that its client has gone.
    static let dropping: String = "DROP"
    /// The method by which an agent says that its client still reads.
    static let keeping: String = "KEEP"

    static let partSize: Int = 1 << 20
    static let lease: Duration = .seconds(12)
    /// An agent of an older version renews no lease, and gives its client a minute to read a part.
    private static let timeWithoutLease: Duration = .seconds(80)

    private let held: Mutex<[String: Held]> = Mutex([:])

    /// The reservations of the responses bound this table.
    func hold(_ response: APIResponse, as id: String, for agent: String, isLeased: Bool) {
        let answer = Held(
            agent: agent, body: response.body, stream: response.stream, reservation: response.reservation,
            timeLimit: isLeased ? Self.lease : Self.timeWithoutLease)
        self.held.withLock { $0[id] = answer }
        Task { await self.expire(id) }
    }

    private func expire(_ id: String) async {
        while let expiry = self.held.withLock({ $0[id]?.expiry }), .now < expiry {
            try? await Task.sleep(for: .seconds(1))
        }
        self.held.withLock { $0[id] = nil }
    }

    func keep(_ id: String, for agent: String) {
        self.held.withLock { held in
            if let answer = held[id], answer.agent == agent { held[id]?.expiry = .now + answer.timeLimit }
        }
    }

    func drop(_ id: String, for agent: String) {
        self.held.withLock { if $0[id]?.agent == agent { $0[id] = nil } }
    }

    /// - Returns: an empty part at the end. Nil if the answer is not held for this agent, or can't be read.
    func nextPart(of id: String, for agent: String) async -> ByteBuffer? {
        let found: (part: ByteBuffer, stream: BodyStream?)? = self.held.withLock { held in
            guard var answer = held[id], answer.agent == agent else { return nil }
            let part: ByteBuffer? = answer.body.readSlice(length: min(answer.body.readableBytes, Self.partSize))
            answer.expiry = .now + answer.timeLimit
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
                        $0[id]?.body = ByteBuffer()
                        $0[id]?.stream = nil
                        $0[id]?.reservation = nil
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
    private let forwarder: any HTTPForwarder
    private let timeout: Nanoseconds
    private let hasEnded: Atomic<Bool> = Atomic(false)
    private let renewals: Task<Void, Never>

    init(of id: String, at forwarder: any HTTPForwarder, timeout: Nanoseconds) {
        (self.id, self.forwarder, self.timeout) = (id, forwarder, timeout)
        self.renewals = Task {
            while (try? await Task.sleep(for: HeldAnswers.lease / 4)) != nil {
                // If the lease ends, the request for the next part reports that.
                _ = try? await forwarder.forward(Self.request(HeldAnswers.keeping, id), retry: .never, timeout: timeout)
            }
        }
    }

    deinit {
        self.renewals.cancel()
        if self.hasEnded.load(ordering: .relaxed) { return }
        Task { [forwarder, timeout, request = Self.request(HeldAnswers.dropping, self.id)] in
            _ = try? await forwarder.forward(request, retry: .never, timeout: timeout)
        }
    }

    func next() async throws -> ByteBuffer? {
        let answer: PeerHTTPResponse = try await self.forwarder.forward(
            Self.request(HeldAnswers.method, self.id), retry: .never, timeout: self.timeout)
        guard answer.status == 200 else { throw APIError(500, "the server no longer has the rest of the response") }
        self.hasEnded.store(answer.body.isEmpty, ordering: .relaxed)
        return answer.body.isEmpty ? nil : answer.body.withUnsafeBytes { ByteBuffer(bytes: $0) }
    }

    private static func request(_ method: String, _ id: String) -> PeerHTTPRequest {
        var request: PeerHTTPRequest = PeerHTTPRequest()
        (request.method, request.target) = (method, id)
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
            return .text(500, "reading the response failed: \(error)")
        }
        return response
    }
}
