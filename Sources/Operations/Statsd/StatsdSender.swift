import Files
import Glibc
import LocalAgent
import Logging
import NIOCore
import NIOPosix

/// Sends a node's metrics to the collectors of its configuration. It never waits for one: what a collector misses is lost.
public struct StatsdSender: Sendable {
    private struct Collector {
        let address: String
        var lines: StatsdLines
        var isTroubled: Bool = false
    }

    private var collectors: [Collector]
    private let logger: Logger

    private static let (firstPause, pause): (Duration, Duration) = (.seconds(2), .seconds(10))

    public init(_ settings: StatsdSettings, hostName: String, logger: Logger) {
        let all: [(String, StatsdLines.Dialect)] = [(settings.statsd, .statsd), (settings.dogstatsd, .dogstatsd)]
        self.collectors = all.filter { !$0.0.isEmpty }.map {
            Collector(address: $0, lines: StatsdLines(settings, $1, hostName: hostName))
        }
        self.logger = logger
    }

    /// Runs until cancelled. Without a collector, it returns at once.
    /// - Parameter filters: the present `prefix_filter`, which a reload can change.
    public func run(filters: () -> [String], _ metrics: () async -> [Metric]) async {
        var (collectors, pause): ([Collector], Duration) = (self.collectors, Self.firstPause)
        while !collectors.isEmpty, (try? await Task.sleep(for: exchange(&pause, with: Self.pause))) != nil {
            let found: [Metric] = await metrics()
            for place in collectors.indices {
                collectors[place].lines.settings.filters = filters()
                let (address, packets): (String, [String]) = (
                    collectors[place].address, collectors[place].lines.packets(found)
                )
                let trouble: String? = try? await NIOThreadPool.singleton.runIfActive {
                    Self.send(packets, to: address)
                }
                if let trouble, !collectors[place].isTroubled {
                    self.logger.warning(
                        "metrics can't be sent", metadata: ["collector": "\(address)", "reason": "\(trouble)"])
                }
                collectors[place].isTroubled = trouble != nil
            }
        }
    }

    /// Looks the name up each time, because a collector may move. That may block.
    /// - Returns: the trouble, for the log.
    private static func send(_ packets: [String], to text: String) -> String? {
        guard let address = self.address(text) else { return "it is not host:port, or the host is unknown" }
        let file: Int32 = socket(address.protocol.rawValue, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        if file < 0 { return systemReason() }
        defer { close(file) }
        for packet in packets
        where address.withSockAddr({ sendto(file, packet, packet.utf8.count, Int32(MSG_DONTWAIT), $0, socklen_t($1)) })
            < 0
        {
            return systemReason()
        }
        return nil
    }

    private static func address(_ text: String) -> SocketAddress? {
        if text.hasPrefix("unix://") {
            return try? SocketAddress(unixDomainSocketPath: String(text.trimmingPrefix("unix://")))
        }
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[colon...].dropFirst()) else { return nil }
        let host: String = text[..<colon].trimmingPrefix("udp://").filter { $0 != "[" && $0 != "]" }
        // Go prefers IPv4 for this name, and so collectors often listen only there.
        return try? SocketAddress.makeAddressResolvingHost(
            ["", "localhost"].contains(host) ? "127.0.0.1" : host, port: Int(port))
    }
}
