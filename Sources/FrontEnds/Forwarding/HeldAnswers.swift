import ClusterAPI
import FoundationEssentials
import NIOCore
import Protocol
import Synchronization
import Threads
import Units

/// The answers on a server that are too large for one message between nodes. The client agent fetches one part after the other, as
/// fast as its client reads, so it holds only one part at a time.
public final class HeldAnswers: Sendable {
    private struct Held {
        let agent: String
        var body: ByteBuffer
        /// It follows the body.
        var stream: BodyStream?
        /// The body's memory is freed as a whole.
        var reservation: Quota.Reservation?
        var expiry: ContinuousClock.Instant = .now + HeldAnswers.lease
    }

    /// The method of a request for the next part. No route has it, so no client can send it.
    static let method: String = "PART"
    /// The method by which an agent says that its client has gone.
    static let dropping: String = "DROP"
    /// The method by which an agent says that its client still reads.
    static let keeping: String = "KEEP"

    public static let partSize: Int = 1 << 20
    static let lease: Duration = .seconds(12)

    private let held: Mutex<[String: Held]> = Mutex([:])

    public init() {}

    /// Nil unless the request is about a held answer.
    public func answer(_ request: PeerHTTPRequest, from agent: String) async -> (status: Int, body: ByteBuffer)? {
        switch request.method {
        case Self.keeping:
            self.keep(request.target, for: agent)
            return (200, ByteBuffer())
        case Self.dropping:
            self.drop(request.target, for: agent)
            return (404, ByteBuffer())
        case Self.method:
            return await self.nextPart(of: request.target, for: agent).map { (200, $0) } ?? (404, ByteBuffer())
        default: return nil
        }
    }

    /// The reservations of the responses bound this table.
    public func hold(
        _ body: ByteBuffer, then stream: BodyStream?, _ reservation: Quota.Reservation?, as id: String,
        for agent: ForwardingAgent
    ) {
        let answer = Held(agent: agent.node ?? "", body: body, stream: stream, reservation: reservation)
        self.held.withLock { $0[id] = answer }
        Task { await self.expire(id) }
    }

    private func expire(_ id: String) async {
        while let expiry = self.held.withLock({ $0[id]?.expiry }), .now < expiry {
            try? await Task.sleep(for: .seconds(1))
        }
        self.held.withLock { $0[id] = nil }
    }

    private func keep(_ id: String, for agent: String) {
        self.held.withLock { if $0[id]?.agent == agent { $0[id]?.expiry = .now + Self.lease } }
    }

    private func drop(_ id: String, for agent: String) {
        self.held.withLock { if $0[id]?.agent == agent { $0[id] = nil } }
    }

    /// - Returns: an empty part at the end. Nil if the answer is not held for this agent, or can't be read.
    private func nextPart(of id: String, for agent: String) async -> ByteBuffer? {
        let found: (part: ByteBuffer, stream: BodyStream?)? = self.held.withLock { held in
            guard var answer = held[id], answer.agent == agent else { return nil }
            let part: ByteBuffer? = answer.body.readSlice(length: min(answer.body.readableBytes, Self.partSize))
            answer.expiry = .now + Self.lease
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
public final class HeldParts: Sendable {
    private let id: String
    private let forwarder: any HTTPForwarder
    private let timeout: Nanoseconds
    private let hasEnded: Atomic<Bool> = Atomic(false)
    private let renewals: Task<Void, Never>

    public init(of id: String, at forwarder: any HTTPForwarder, timeout: Nanoseconds) {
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

    public func next() async throws -> ByteBuffer? {
        let answer: PeerHTTPResponse = try await self.forwarder.forward(
            Self.request(HeldAnswers.method, self.id), retry: .never, timeout: self.timeout)
        guard answer.status == 200 else {
            throw ClusterError.refused(.failed, "the server no longer has the rest of the response")
        }
        self.hasEnded.store(answer.body.isEmpty, ordering: .relaxed)
        return answer.body.isEmpty ? nil : answer.body.withUnsafeBytes { ByteBuffer(bytes: $0) }
    }

    private static func request(_ method: String, _ id: String) -> PeerHTTPRequest {
        var request: PeerHTTPRequest = .init()
        (request.method, request.target) = (method, id)
        return request
    }
}
