import Cryptography
import Units

/// The names and addresses in a node's certificate under which clients reach its HTTP API. Other nodes ignore them: they
/// recognize a node by its URI.
public struct ServedNames: Sendable, Equatable {
    public var dns: [String]
    public var addresses: [IPAddress]

    public static let none = ServedNames(dns: [])
    /// A request may ask for so many names, and for as many addresses.
    public static let wishesMax = 32

    public init(dns: [String], addresses: [IPAddress] = []) {
        self.dns = dns
        self.addresses = addresses
    }

    /// The names of a node that others reach at `wishes`. Every node also gets those that mean the client's own machine.
    ///
    /// A client agent chooses its node name itself. So a name like `server.dc1.consul`, which belongs to the cluster, is
    /// left out. The caller must have checked the names among `wishes` with `complaint`.
    public init(of identity: NodeIdentity, datacenter: String, wishes: ServedNames) {
        let role = identity.role == .server ? "server" : "client"
        var names = ["\(role).\(datacenter).consul"]
        let own = identity.name.lowercased()
        let isOthers = identity.role == .agent && (own == "consul" || own.hasSuffix(".consul"))
        if own != Self.localName, !isOthers, Self.isHostName(own) { names.append(own) }
        names.append(Self.localName)
        self.init(dns: names, addresses: Self.localAddresses)
        for name in wishes.dns where !self.dns.contains(name) { self.dns.append(name) }
        for address in wishes.addresses where !self.addresses.contains(address) { self.addresses.append(address) }
    }

    /// Why the node `node` can't have this further name in its certificate. Nil if it can.
    ///
    /// The names within the cluster's domains lead to servers, services and other nodes. A client agent gets only those of
    /// its own node, and no wildcard, which could match anything.
    /// - Parameter domains: those of the cluster's DNS. `consul` always counts.
    public static func complaint(
        about name: String, of node: String, role: NodeRole, datacenter: String, domains: [String]
    ) -> String? {
        let isWildcard = name.hasPrefix("*.")
        if isWildcard, role == .agent { return "a client agent gets no wildcard" }
        let host = String(name.dropFirst(isWildcard ? 2 : 0))
        guard host.utf8.count <= 253, host == host.asciiLowercased, Self.isHostName(host),
            host.split(separator: ".").allSatisfy({ NodeIdentity.isValid(name: String($0)) })
        else { return "it is not a host name" }
        if role == .server { return nil }
        let own = node.asciiLowercased
        let within = (["consul"] + domains).filter { name == $0 || name.hasSuffix(".\($0)") }
        let granted = within.flatMap {
            ["client.\(datacenter).\($0)", "\(own).node.\($0)", "\(own).node.\(datacenter).\($0)"]
        }
        return within.isEmpty || granted.contains(name) ? nil : "it belongs to the cluster, not to this client agent"
    }

    private static let localName = "localhost"
    static let localAddresses: [IPAddress] = [.v4([127, 0, 0, 1]), .v6(Array(repeating: 0, count: 15) + [1])]

    /// Whether clients can find this name in DNS. An IP address must not be written as a name.
    private static func isHostName(_ name: String) -> Bool {
        let labels = name.split(separator: ".", omittingEmptySubsequences: false)
        return IPAddress(name) == nil && labels.allSatisfy { (1...63).contains($0.utf8.count) }
    }

    public func contains(_ other: ServedNames) -> Bool {
        other.dns.allSatisfy(self.dns.contains) && other.addresses.allSatisfy(self.addresses.contains)
    }

    // MARK: In certificates and requests

    init(_ names: [AlternativeName]) {
        self = .none
        for name in names {
            switch name {
            case .dns(let text): self.dns.append(text)
            case .other(Self.addressKind, let bytes):
                if let address = IPAddress(bytes: bytes) { self.addresses.append(address) }
            case .uri, .email, .other: break
            }
        }
    }

    /// RFC 5280 §4.2.1.6, `iPAddress`.
    private static let addressKind: UInt8 = 7

    var alternativeNames: [AlternativeName] {
        self.dns.map { .dns($0) } + self.addresses.map { .other(kind: Self.addressKind, $0.bytes) }
    }
}
