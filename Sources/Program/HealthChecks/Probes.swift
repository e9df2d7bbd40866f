import Glibc
import NIOCore
import Sockets
import Units

/// What a check of one type asks, and whom. Each probe stands in the file of its prober.
public protocol Probe: Sendable {
    /// True if the check must start again when the agent's certificates change.
    var mayUseTLS: Bool { get }
    /// The time limit of one probe if the definition has none.
    var defaultTimeout: Nanoseconds { get }
    /// This may read files. The probes must not block, because they run on an event loop.
    func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober
}

extension Probe {
    public var defaultTimeout: Nanoseconds { CheckPlan.defaultTimeout }
}

/// Probes one target repeatedly.
public protocol Prober: Sendable {
    /// Takes no longer than the plan's timeout, apart from a short time for cleaning up.
    func probe() async -> ProbeResult
    /// Releases everything that is kept between probes.
    func close() async
}

extension Prober {
    public func close() async {}
}

/// The result of one probe, before the thresholds are applied.
public struct ProbeResult: Sendable, Equatable {
    var status: HealthStatus
    var output: String
    /// True if a proxy has relayed the response of the service itself.
    var isRelayed: Bool = false
}

/// The TLS settings of a probe.
public struct ProbeTLS: Sendable, Equatable {
    /// The name to request and verify; nil for the host of the connection.
    public var serverName: String?
    public var skipVerify: Bool
    /// Nil: trust the machine's roots and send no client certificate.
    public var credentials: ProbeCredentials?

    public init(serverName: String? = nil, skipVerify: Bool = false, credentials: ProbeCredentials? = nil) {
        self.serverName = serverName
        self.skipVerify = skipVerify
        self.credentials = credentials
    }
}

/// `host:port`, as in check definitions.
public struct HostPort: Sendable, Equatable {
    /// A host name, an IPv4 address, or an IPv6 address without brackets.
    public var host: String
    public var port: Int

    public init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    /// Parses `host:port` or `[v6]:port`; nil for any other text. `:port` means a port on this machine.
    public init?(_ target: some StringProtocol) {
        guard let colon = target.lastIndex(of: ":") else { return nil }
        var host = String(target[..<colon])
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = String(host.dropFirst().dropLast())
        } else if host.contains(":") {
            return nil
        }
        if host.isEmpty { host = "localhost" }
        let written: String = .init(target[target.index(after: colon)...])
        guard let port = UInt16(written) ?? Self.port(named: written.asciiLowercased), port > 0 else { return nil }
        self.init(host: InternationalName.ascii(host), port: Int(port))
    }

    /// Looks up a port by its name. Common names are built in, because containers often lack `/etc/services`.
    private static func port(named name: String) -> UInt16? {
        if let port = ["http": 80, "https": 443, "ssh": 22, "smtp": 25, "domain": 53][name] as UInt16? { return port }
        var (entry, found): (servent, UnsafeMutablePointer<servent>?) = (servent(), nil)
        var room: [CChar] = [CChar](repeating: 0, count: 1024)
        guard getservbyname_r(name, nil, &entry, &room, room.count, &found) == 0, found != nil else { return nil }
        return UInt16(bigEndian: UInt16(truncatingIfNeeded: entry.s_port))
    }

    /// `host:port`, with brackets around an IPv6 address.
    public var text: String { self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)" }
}
