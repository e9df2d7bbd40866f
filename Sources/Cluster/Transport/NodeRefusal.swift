import Certificates
import Protocol
import Units

/// Why two nodes that both run can't work together, from the view of the one that has called. The numbers travel in `Hello`.
public enum RefusalCode: UInt32, Sendable {
    case other = 1
    case removed = 2
    case shutOut = 3
    /// The caller's log is from before a recovery.
    case beforeRecovery = 4
    case serverBeforeRecovery = 5
    /// The cluster's key was replaced without the caller.
    case oldKey = 6
    case serverOldKey = 7
    /// The server has answered the caller's certificate with an alert of TLS, which names no cause.
    case distrusted = 8
    /// A certificate has expired or is not valid yet.
    case dates = 9
    /// This server can't decide now. Another one may.
    case unable = 10
    /// The caller has no certificate, and its join token or JWT does not get it one. No server sends this.
    case notJoined = 11
    /// Another process with the caller's id answers.
    case copy = 12
    /// The caller was removed, and the server has a leader. It travels as `removed` with a flag, as 0.6.0 sends it.
    case outlived = 13
    /// The two nodes share the key, but differ in their cluster or their datacenter.
    case otherCluster = 14
    /// Like `outlived`, but the server may join again with a new id. It travels with a second flag.
    case mayReturn = 15

    /// The same refusal from the view of the other side. The checks of both sides speak of their peer as the caller.
    var reversed: RefusalCode {
        switch self {
        case .beforeRecovery: .serverBeforeRecovery
        case .serverBeforeRecovery: .beforeRecovery
        case .oldKey: .serverOldKey
        case .serverOldKey: .oldKey
        case .removed, .outlived, .mayReturn, .shutOut, .copy: .other
        case .other, .distrusted, .dates, .unable, .notJoined, .otherCluster: self
        }
    }

    /// This side does not accept the server's certificate.
    init(ofServerCertificate error: CertificatesError?) {
        switch error {
        case .certificateExpired, .certificateNotYetValid: self = .dates
        case .keyReplaced: self = .oldKey
        case .olderKey: self = .serverOldKey
        default: self = .other
        }
    }
}

/// A code for programs, and a text that both sides log.
public struct NodeRefusal: Sendable, Equatable {
    public var code: RefusalCode
    public var text: String

    public init(_ code: RefusalCode, _ text: String) { (self.code, self.text) = (code, text) }

    /// For a node from before the previous release.
    public init(ofOldNode name: String, by own: String) {
        self.init(
            .other,
            "\(name) runs a version before 0.6.0, and \(own) runs \(SeraiVersion.number): upgrade all nodes to 0.6.0 first, "
                + "or stop all nodes and start the new version on their data")
    }

    /// Nil if the greeting is no refusal.
    init?(_ hello: PeerHello) {
        if hello.refusal.isEmpty { return nil }
        let code: RefusalCode? = RefusalCode(rawValue: hello.refusalCode)
        self.init(
            code == .removed && hello.hasLeader_p ? (hello.mayReturn ? .mayReturn : .outlived) : code ?? .other,
            String(decoding: hello.refusal.utf8.prefix(2048), as: UTF8.self))
    }
}
