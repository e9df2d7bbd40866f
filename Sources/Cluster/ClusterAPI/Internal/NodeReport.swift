import AccessPolicy
import Protocol
import Units

/// The report of a node to a server.
public enum NodeReport: Sendable {
    case accessUses(AccessUseReport)
    /// The encoded list of the intentions that the node's proxies enforce.
    case heldIntentions([UInt8])

    fileprivate static let timeout = Nanoseconds.seconds(3)

    fileprivate var request: PeerHTTPRequest {
        switch self {
        case .accessUses(let report): PeerHTTPRequest("PUT", NodePath.accessUses.description, body: report.bytes)
        case .heldIntentions(let bytes): PeerHTTPRequest("PUT", NodePath.heldIntentions.description, body: bytes)
        }
    }
}

extension RequestForwarder {
    /// Sends a report to the server of this client agent.
    /// - Returns: false if it should be sent again later. A refusal is final: a server that records nothing has no use for it.
    public func send(_ report: NodeReport) async -> Bool {
        guard let answer = try? await self.forward(report.request, timeout: NodeReport.timeout) else { return false }
        return ![.unavailable, .tooMany].contains(FailureKind(status: answer.status))
    }
}

extension ServerAPI {
    /// Sends a report to each other server, once.
    public func share(_ report: NodeReport) async {
        _ = await self.askOthers(report.request, timeout: NodeReport.timeout)
    }
}
