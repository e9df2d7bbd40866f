import AgentConfig
import Glibc
import Logging
import NIOCore

/// Sends lines to this machine's syslog (RFC 3164). It never waits: a line is dropped while the daemon is away or slow.
final class Syslog: Sendable {
    private let facility: SyslogFacility
    private let file: Int32 = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)

    /// Go's library tries the same paths.
    private static let places: [SocketAddress] = ["/dev/log", "/var/run/syslog", "/var/run/log"].compactMap {
        try? SocketAddress(unixDomainSocketPath: $0)
    }

    init(facility: SyslogFacility) { self.facility = facility }

    deinit { close(self.file) }

    func write(_ line: String, level: Logger.Level) {
        // The daemon adds the time. The name is Consul's, because rules of the daemon select by it.
        let bytes: [UInt8] = Array(
            "<\(self.facility.number * 8 + Self.severity(level))>consul[\(getpid())]: \(line)".utf8)
        _ = Self.places.contains { place in
            place.withSockAddr { sendto(self.file, bytes, bytes.count, Int32(MSG_DONTWAIT), $0, socklen_t($1)) } >= 0
        }
    }

    private static func severity(_ level: Logger.Level) -> Int {
        switch level {
        case .trace: 7
        case .debug: 6
        case .info, .notice: 5
        case .warning: 4
        case .error: 3
        case .critical: 2
        }
    }
}
