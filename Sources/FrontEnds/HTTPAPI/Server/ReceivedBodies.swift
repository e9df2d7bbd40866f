import ClusterAPI
import NIOCore
import Protocol
import Synchronization
import Units

/// The long lists that a client agent has got from servers. A server does not send the same bytes again. It still decides each
/// request by its token and its state, so a copy never reaches a client that the server would not have sent it to.
final class ReceivedBodies: Sendable {
    private struct State {
        var bodies: [String: CachedBody] = [:]
        var bytes: Int = 0
    }

    /// In bytes. A shorter body costs less than its tag saves.
    static let shortest: Int = 2048

    private let limit: Int
    private let state: Mutex<State> = Mutex(State())

    init(limit: ByteCount) { self.limit = limit.rawValue }

    /// Tells the server which body this agent has for the target.
    /// - Returns: that body, for `complete`.
    func offer(in request: inout PeerHTTPRequest) -> CachedBody? {
        let known: CachedBody? = self.state.withLock { $0.bodies[request.target] }
        request.headers.append(PeerHeader(ForwardedHeader.body, known?.tag ?? ""))
        return known
    }

    /// Puts the offered body into the answer if the server has left it out, or keeps the new one.
    func complete(_ response: inout APIResponse, tag: String, offered: CachedBody?, target: String) {
        if let offered, offered.tag == tag {
            (response.body, response.cached) = (offered.plain, offered)
            return
        }
        let size: Int = response.body.readableBytes + target.utf8.count
        if size > self.limit / 8 { return }
        let body: CachedBody = CachedBody(response.body, tag: tag)
        response.cached = body
        self.state.withLock { state in
            if state.bytes + size > self.limit { state = State() }
            let earlier: CachedBody? = state.bodies.updateValue(body, forKey: target)
            state.bytes += size - (earlier.map { $0.plain.readableBytes + target.utf8.count } ?? 0)
        }
    }
}
