import NIOCore
import NIOPosix
import Sockets
import Terminal
import Units

extension EnvoyBootstrap.Address {
    /// Parses `host:port`, `[::1]:port` or `:port`, which means all addresses. The port may be 0.
    public init?(hostAndPort text: String) {
        guard let mark = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: mark)...]) else {
            return nil
        }
        var host = text[..<mark].filter { $0 != "[" && $0 != "]" }
        if host == "localhost" { host = "127.0.0.1" }
        if host.isEmpty { host = "0.0.0.0" }
        let isName = host.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }
        guard isName || IPAddress(host) != nil else { return nil }
        self.init(host: host, port: Int(port))
    }

    /// An IP address with a port. Envoy does not resolve host names where it listens.
    public init?(_ text: String) {
        guard let address = Self(hostAndPort: text), address.port > 0, IPAddress(address.host) != nil else {
            return nil
        }
        self = address
    }

    /// Parses the value of a flag, and resolves a host name once. Envoy gets one of its current addresses.
    init(resolving text: String, flag: String) throws {
        guard let address = Self(hostAndPort: text) else {
            throw CommandFailure("invalid value \"\(text)\" for flag -\(flag): must be an address with a port")
        }
        self = address
        if IPAddress(address.host) != nil { return }
        do {
            let found = try SocketAddress.makeAddressResolvingHost(address.host, port: address.port)
            self.host = found.ipAddress ?? address.host
        } catch {
            throw CommandFailure("invalid value \"\(text)\" for flag -\(flag): there is no host \(address.host)")
        }
    }

    var text: String { self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)" }

    var isEverywhere: Bool { self.host == "0.0.0.0" || self.host == "::" }

    /// Where a program of this machine reaches what listens at this address.
    var reachable: Self {
        self.isEverywhere ? Self(host: self.host == "::" ? "::1" : "127.0.0.1", port: self.port) : self
    }

    /// A port that nothing uses at this host. Nil if the host is no address of this machine.
    static func freePort(at host: String) async -> Int? {
        guard IPAddress(host) != nil else { return nil }
        do {
            let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .bind(to: SocketAddress(ipAddress: host, port: 0)).get()
            let port = channel.localAddress?.port
            try await channel.close()
            return port
        } catch {
            return nil
        }
    }

    /// True if a program listens here.
    func isTaken() async -> Bool {
        await (try? SocketAddress(ipAddress: self.host, port: self.port))?.isTaken() ?? false
    }
}
