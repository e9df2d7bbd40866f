import Certificates
import ClusterAPI
import Units

/// The certificates of this machine's services in the mesh, and the roots that they trust. The implementation keeps
/// both up to date. It renews leaf certificates long before they expire, and they remain available without any server
/// as long as they are valid. HTTP handlers, xDS and the built-in proxy use this protocol.
public protocol MeshCredentials: Sendable {
    /// The newest leaf certificate of a service. If there is none, it is requested, which needs a server.
    ///
    /// - Parameters:
    ///   - index: 0 returns the current leaf at once. Otherwise the call waits until there is a leaf with another
    ///     `index` or the time is over, and returns the newest leaf in either case.
    ///   - timeout: also limits the time for requesting the first leaf.
    /// - Throws: `.refused` with the reason if the service does not belong to this node. `.noServers` or a similar
    ///   error if a leaf is needed and can't be requested. Cancelling the task ends the wait.
    func leaf(of service: String, after index: UInt64, timeout: Nanoseconds) async throws(ClusterError) -> MeshLeaf

    /// The newest leaf certificate of a service, for a client that has `service:write` for this name. The service need
    /// not be registered.
    /// - Parameter token: the client's; "" for none. A server checks it again before it signs.
    func leaf(
        of service: String, token: String, after index: UInt64, timeout: Nanoseconds
    ) async throws(ClusterError) -> MeshLeaf

    /// The same leaf, or nil if it needs a request or a wait.
    func readyLeaf(of service: String, token: String, after index: UInt64) async throws(ClusterError) -> MeshLeaf?

    /// The newest roots. Works like `leaf`.
    func roots(after index: UInt64, timeout: Nanoseconds) async throws(ClusterError) -> MeshRoots

    /// Sets the host names that clients from outside the mesh expect in a service's leaf. A leaf that lacks some of
    /// them is renewed. The servers decide which names it gets.
    func want(_ names: [String], inLeafOf service: String) async

    /// The certificate that an API gateway of this machine shows to its clients, with its key. Needs a server.
    /// - Parameter name: of the `inline-certificate`.
    func certificate(_ name: String, ofGateway gateway: String) async throws(ClusterError) -> GatewayCertificate

    /// True if the same call would return without a request and without waiting. A nil service means the roots.
    func isThere(_ service: String?, after index: UInt64) async -> Bool

    /// All certificates that are kept here.
    func certificates() async -> [CertificateTimes]
}

extension MeshCredentials {
    public func leaf(
        of service: String, token: String, after index: UInt64, timeout: Nanoseconds
    ) async throws(ClusterError) -> MeshLeaf {
        try await self.leaf(of: service, after: index, timeout: timeout)
    }
    public func readyLeaf(
        of service: String, token: String, after index: UInt64
    ) async throws(ClusterError) -> MeshLeaf? { nil }
    public func want(_ names: [String], inLeafOf service: String) async {}
    public func certificate(
        _ name: String, ofGateway gateway: String
    ) async throws(ClusterError) -> GatewayCertificate {
        throw .noServers
    }
    public func isThere(_ service: String?, after index: UInt64) async -> Bool { false }
    public func certificates() async -> [CertificateTimes] { [] }
}

/// A certificate's validity, for monitoring.
public struct CertificateTimes: Sendable, Equatable {
    public enum Kind: String, Sendable { case root, leaf, node }

    public var kind: Kind
    /// The name of the root, service or node.
    public var name: String
    public var notBefore: UnixSeconds
    public var notAfter: UnixSeconds

    public init(kind: Kind, name: String, notBefore: UnixSeconds, notAfter: UnixSeconds) {
        self.kind = kind
        self.name = name
        self.notBefore = notBefore
        self.notAfter = notAfter
    }
}
