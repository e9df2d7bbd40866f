import ClusterAPI
import NIOCore
import Protocol
import Synchronization
import Units

/// The long lists that a client agent has got from servers. A server does not send the same bytes again. It still decides each
/// request by its token and its state, so a copy never reaches a client that the server would not have sent it to.
final class ReceivedBodies: Sendable {
    /// In bytes. A shorter body costs less than its tag saves.
    static let shortest: Int = 2048

    private let limit: Int
    private let bodies: Mutex<SizedCache<String, CachedBody>>

    init(limit: ByteCount) {
        self.limit = limit.rawValue
        self.bodies = Mutex(SizedCache(limit: limit.rawValue))
    }

    func removeUnused() { self.bodies.withLock { $0.removeUnused() } }

    /// Tells the server which body this agent has for the target.
    /// - Returns: that body, for `complete`.
    func offer(in request: inout PeerHTTPRequest) -> CachedBody? {
        let known: CachedBody? = self.bodies.withLock { $0.value(for: request.target) }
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
        self.bodies.withLock { $0.store(body, for: target, bytes: size) }
    }
}
