import Certificates
import NIOCore
import Protocol
import Sockets
import Units

// The requests of a node that has no certificate yet.
extension AcceptorHandler {
    static let joinRequestsMax: Int = 4

    func asked(_ frame: PeerFrame, _ context: ChannelHandlerContext) {
        guard case .request(let request) = frame.kind, case .signCertificate(let signing) = request.kind,
            frame.call != 0
        else {
            self.turnAway("a node without a certificate may only request one", context)
            return
        }
        self.joinRequests += 1
        guard self.joinRequests <= Self.joinRequestsMax else {
            self.turnAway("too many requests", context)
            return
        }
        let handler = self.surroundings.handler
        let address = context.remoteAddress?.ipAddress ?? ""
        let (isJWT, loop) = (JoinJWT(signing.token) != nil, context.eventLoop)
        let bound = NIOLoopBound(self, eventLoop: loop)
        self.start(frame.call, context) {
            let response = await handler.sign(signing, from: address)
            // An agent ends at any error in the answer to its join token. It tries again if it is turned away.
            if response.failureKind == .unavailable, !isJWT {
                _ = try? await loop.submit { bound.value.putOff(response.error) }.get()
            }
            return response
        }
    }

    static func text(_ error: any Error) -> String {
        guard SocketFailure.isDistrust(error) else { return SocketFailure.text(error) }
        return "the other side does not trust this cluster's certificate: it belongs to another cluster and needs a "
            + "new join token, or it has missed a new key of this cluster, or its clock is wrong"
    }

    private func putOff(_ reason: String) {
        if let context = self.context { self.turnAway(reason, .unable, context, isRepeated: true) }
    }
}
