import AccessPolicy
import CNIOLinux  // The compiler finds the socket addresses of C there first.
import ClusterAPI
import DNSCodec
import NIOCore
import Units

/// The sender of a question.
struct DNSAsker: Sendable {
    /// The node that received the question.
    var agent: String
    /// 4 or 16 bytes. Empty if the address is unknown.
    var address: [UInt8]
    /// Decides which nodes and services the answer may contain.
    var caller = Caller.everybody
    /// The token that the caller was found by, for questions that a server answers.
    var token = ""
    /// Finds the callers of prepared queries with their own token. Nil while access control is off.
    var callers: (any CallerDirectory)?
    /// The server has the key that opens these tokens. Nil at a client agent.
    var server: (any ServerAPI)?
    /// The prepared query that a client agent executes itself, and the name that has found it.
    var local: (name: String, found: LocalQuery)?
    /// Learns whether the caller may not see something that the question is about. Nil if nobody wants to know.
    var hidden: HiddenRows?
    /// False if the question is answered from a client agent's view.
    var hasWholeState: Bool = false
    /// Nil until a question needs more than this datacenter's state.
    var far: FarFindings?
    /// The greatest age of another datacenter's rows. Nil if each question must confirm them.
    var oldest: Nanoseconds?
}

extension SocketAddress? {
    /// The bytes of an IP address: 4 or 16. Empty for anything else.
    var bytes: [UInt8] {
        switch self {
        case .v4(let address)?: return withUnsafeBytes(of: address.address.sin_addr) { Array($0) }
        case .v6(let address)?:
            let bytes = withUnsafeBytes(of: address.address.sin6_addr) { Array($0) }
            // A dual-stack socket reports IPv4 addresses in IPv6 form.
            return IPAddress.v6(bytes).unmapped.bytes
        case .unixDomainSocket?, nil: return []
        }
    }
}

/// The client subnet that a resolver sends with a question (RFC 7871 §6).
struct ClientSubnet {
    let option: DNSExtension.Option

    /// The number of significant bits of the address.
    var prefix: UInt8 { self.option.data[2] }

    /// 4 or 16 bytes. Nil if the option contains a subnet of several addresses.
    var address: [UInt8]? {
        let bytes = Array(self.option.data[4...])
        return Int(self.prefix) == bytes.count * 8 && [4, 16].contains(bytes.count) ? bytes : nil
    }
}

extension DNSExtension {
    var subnet: ClientSubnet? {
        self.options.first { $0.code == DNSExtension.clientSubnet && (4...20).contains($0.data.count) }
            .map { ClientSubnet(option: $0) }
    }
}
