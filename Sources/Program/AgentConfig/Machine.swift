import CNIOLinux  // The compiler finds the socket addresses of C there first.
import Files
import FoundationEssentials
import Glibc
import MeshPolicy

extension AgentConfiguration {
    /// Facts about the machine. They are a parameter, so that tests don't depend on the machine they run on.
    public struct Machine: Sendable {
        public var hostName: String
        /// The addresses of interfaces that are up, without loopback and link-local addresses.
        public var addresses: [String]
        public var workingDirectory: String
        /// All addresses of all interfaces, for templates.
        public var interfaces: [Interface]

        public init(
            hostName: String, addresses: [String], workingDirectory: String, interfaces: [Interface] = []
        ) {
            self.hostName = hostName
            self.addresses = addresses
            self.workingDirectory = workingDirectory
            self.interfaces = interfaces
        }

        /// One address of an interface.
        public struct Interface: Sendable, Equatable {
            public var name: String
            public var address: String
            /// The length of the network prefix in bits.
            public var prefix: Int
            /// `up`, `loopback`, `broadcast`, `pointtopoint`, `multicast`.
            public var flags: Set<String>
            /// True when the default route uses this interface.
            public var isDefault: Bool

            public init(name: String, address: String, prefix: Int, flags: Set<String>, isDefault: Bool = false) {
                self.name = name
                self.address = address
                self.prefix = prefix
                self.flags = flags
                self.isDefault = isDefault
            }
        }
    }
}

extension AgentConfiguration.Machine.Interface {
    var isSix: Bool { self.address.contains(":") }
    var isUp: Bool { self.flags.contains("up") }

    /// True when routers forward packets from this address (RFC 6890).
    var isForwardable: Bool { !Self.local.contains { $0.contains(self.address) } }
    /// True for addresses that are not part of the public internet (RFC 1918, 4193, 6598, 6890).
    var isPrivate: Bool { AddressRange.isPrivate(self.address) }

    private static let local = ["127.0.0.0/8", "169.254.0.0/16", "::1/128", "fe80::/10"].compactMap(AddressRange.init)
}

extension AgentConfiguration.Machine {
    /// Reads the facts about the current machine.
    public static var current: Self {
        let interfaces = Self.read()
        let addresses = interfaces.filter { $0.isUp && !$0.flags.contains("loopback") && $0.isForwardable }
        return Self(
            hostName: ProcessInfo.processInfo.hostName, addresses: addresses.map(\.address),
            workingDirectory: FileManager.default.currentDirectoryPath, interfaces: interfaces)
    }

    private static func read() -> [Interface] {
        var first: UnsafeMutablePointer<ifaddrs>?
        guard getifaddrs(&first) == 0 else { return [] }
        defer { freeifaddrs(first) }
        let standard = Self.defaultInterface()
        var found: [Interface] = []
        for entry in sequence(first: first, next: { $0?.pointee.ifa_next }) {
            guard let entry, let address = Self.text(entry.pointee.ifa_addr) else { continue }
            let name = String(cString: entry.pointee.ifa_name)
            found.append(
                Interface(
                    name: name, address: address, prefix: Self.bits(entry.pointee.ifa_netmask),
                    flags: Self.flags(entry.pointee.ifa_flags), isDefault: name == standard))
        }
        return found
    }

    private static func flags(_ bits: UInt32) -> Set<String> {
        let names: [(Int, String)] = [
            (Int(IFF_UP), "up"), (Int(IFF_LOOPBACK), "loopback"), (Int(IFF_BROADCAST), "broadcast"),
            (Int(IFF_POINTOPOINT), "pointtopoint"), (Int(IFF_MULTICAST), "multicast"),
        ]
        return Set(names.filter { Int(bits) & $0.0 != 0 }.map(\.1))
    }

    private static func text(_ address: UnsafeMutablePointer<sockaddr>?) -> String? {
        guard let address else { return nil }
        let family = Int32(address.pointee.sa_family)
        guard family == AF_INET || family == AF_INET6 else { return nil }
        let size = family == AF_INET ? MemoryLayout<sockaddr_in>.size : MemoryLayout<sockaddr_in6>.size
        var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        guard getnameinfo(address, socklen_t(size), &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0
        else { return nil }
        let name = String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return name.split(separator: "%").first.map(String.init)
    }

    /// Returns the number of bits that are set in a netmask.
    private static func bits(_ mask: UnsafeMutablePointer<sockaddr>?) -> Int {
        guard let mask else { return 0 }
        if Int32(mask.pointee.sa_family) == AF_INET {
            return mask.withMemoryRebound(to: sockaddr_in.self, capacity: 1) {
                $0.pointee.sin_addr.s_addr.nonzeroBitCount
            }
        }
        return mask.withMemoryRebound(to: sockaddr_in6.self, capacity: 1) { pointer in
            withUnsafeBytes(of: pointer.pointee.sin6_addr) { $0.reduce(0) { $0 + $1.nonzeroBitCount } }
        }
    }

    /// Returns the interface of the default route of IPv4, or else of IPv6 (see `proc(5)`). Nil when there is none.
    private static func defaultInterface() -> String? {
        func rows(_ path: String) -> [[Substring]] {
            (OpenFile.text(of: path) ?? "").split(separator: "\n")
                .map { $0.split(whereSeparator: \.isWhitespace) }.filter { $0.count > 9 }
        }
        let four: Substring? = rows("/proc/net/route").first { $0[1] == "00000000" && $0[7] == "00000000" }?[0]
        // The kernel's own route to `lo` refuses all packets.
        return (four ?? rows("/proc/net/ipv6_route").first { $0[1] == "00" && $0[9] != "lo" }?[9]).map(String.init)
    }
}
