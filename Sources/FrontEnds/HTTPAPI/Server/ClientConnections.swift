import Logging
import NIOCore
import Synchronization
import Threads

/// Counts the connections of clients, over all listeners.
final class ClientConnections: Sendable {
    enum Refusal: Sendable {
        case ofAddress, ofAll, files

        /// The first is the same response as Consul's.
        var response: String {
            let text: String =
                switch self {
                case .ofAddress: "Your IP is issuing too many concurrent connections, please rate limit your calls\n"
                case .ofAll: "This agent has too many concurrent connections: try again\n"
                case .files: "This agent has too many concurrent connections for its limit of open files: try again\n"
                }
            return
                "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\nContent-Length: \(text.utf8.count)\r\n"
                + (self == .ofAddress ? "" : "Retry-After: 1\r\n") + "Connection: close\r\n\r\n\(text)"
        }
    }

    private struct Counts {
        /// A stream of HTTP/2 counts here, too.
        var all: Int = 0
        var byAddress: [String: Int] = [:]
    }

    private let limit: Int
    private let limitOfAddress: Int
    private let counts: Mutex<Counts> = Mutex(Counts())
    private let warnings: LogThrottle = .init(every: .minutes(1))
    private let evictionWarnings: LogThrottle = .init(every: .minutes(1))
    private let logger: Logger
    let idle: IdleConnections

    init(_ settings: HTTPAPISettings, logger: Logger) {
        (self.limit, self.limitOfAddress) = (settings.maximumConnections, settings.maximumConnectionsPerClient)
        (self.idle, self.logger) = (IdleConnections(idleFor: settings.connectionLimits.evictable), logger)
    }

    /// An admitted connection counts until it is closed. Unix sockets have no limit of their address.
    func admit(_ channel: any Channel) -> Refusal? {
        let address: String = self.address(of: channel)
        let refusal: Refusal? =
            FileReserve.httpClients.isReached && !self.makeRoom()
            ? .files : self.count(channel, of: address, upTo: self.limitOfAddress)
        if let refusal, self.warnings.isDue() {
            let why: String =
                switch refusal {
                case .ofAddress: "\(address) has reached limits.http_max_conns_per_client"
                case .ofAll: "\(self.limit) are open. Look for a program that leaks connections"
                case .files: FileReserve.advice
                }
            self.logger.warning("refusing new HTTP connections: \(why)")
        }
        return refusal
    }

    /// The streams of an address have a count of their own, so that one address can't take all places.
    /// - Parameter atLeast: the number that every address may have.
    func admit(stream: any Channel, atLeast: Int) -> Refusal? {
        let address: String = self.address(of: stream)
        return self.count(
            stream, of: address.isEmpty ? "" : "streams of \(address)", upTo: max(self.limitOfAddress, atLeast))
    }

    private func address(of channel: any Channel) -> String {
        self.limitOfAddress > 0 ? channel.remoteAddress?.clientText ?? "" : ""
    }

    private func count(_ channel: any Channel, of address: String, upTo most: Int) -> Refusal? {
        if self.counts.withLock({ $0.all }) >= self.limit, !self.makeRoom() { return .ofAll }
        let refusal: Refusal? = self.counts.withLock { counts in
            if !address.isEmpty {
                if counts.byAddress[address, default: 0] >= most { return .ofAddress }
                counts.byAddress[address, default: 0] += 1
            }
            counts.all += 1
            return nil
        }
        if refusal == nil { channel.closeFuture.whenComplete { _ in self.release(address) } }
        return refusal
    }

    private func makeRoom() -> Bool {
        self.idle.makeRoom { address in
            guard self.evictionWarnings.isDue() else { return }
            self.logger.warning(
                "closing idle HTTP connections to make room: look for a program that leaks them, or raise LimitNOFILE",
                metadata: ["client": "\(address)"])
        }
    }

    private func release(_ address: String) {
        self.counts.withLock { counts in
            counts.all -= 1
            guard let count = counts.byAddress[address] else { return }
            counts.byAddress[address] = count > 1 ? count - 1 : nil
        }
    }
}

extension SocketAddress {
    /// Empty for a Unix socket.
    var clientText: String {
        let text = self.ipAddress ?? ""
        // A dual-stack socket shows IPv4 addresses in this form.
        return text.hasPrefix("::ffff:") && text.contains(".") ? String(text.dropFirst(7)) : text
    }
}
