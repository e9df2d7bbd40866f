import ClusterAPI
import Synchronization
import Units

/// The intentions that one sidecar or terminating gateway enforces, as far as its agent knows.
public struct HeldIntentions: Sendable, Equatable, Codable {
    /// Why new intentions may not reach a proxy.
    public enum Obstacle: String, Sendable, Codable {
        case unconfirmed, rejected, refused, disconnected
        /// Only servers find these two.
        case agentFailed = "agent-failed"
        case unreported

        /// A later version may know more.
        public init(from decoder: any Decoder) throws {
            self = Obstacle(rawValue: try decoder.singleValueContainer().decode(String.self)) ?? .unconfirmed
        }

        public var text: String {
            switch self {
            case .unconfirmed:
                "it has not confirmed the new ones. If that lasts, check its log and its extensions, and restart it"
            case .rejected: "it rejects a part of its configuration. Run serai connect status on its node"
            case .refused: "its agent refuses it. Restart it with a valid token"
            case .disconnected: "it is not connected to its agent. Read its log, and restart or stop it"
            case .agentFailed: "its agent does not reach the servers. Bring the agent back, or stop the proxy"
            case .unreported: "its agent has not reported on it"
            }
        }
    }

    public var proxy: String
    /// `Registry.intentionStamp` by service, in lower case. Nil if the proxy has confirmed nothing since the agent started.
    public var stamps: [String: String]?
    public var obstacle: Obstacle
    /// True if the agent has newer intentions, and does not expect them to arrive soon.
    public var isOverdue: Bool = false

    public init(proxy: String, stamps: [String: String]?, obstacle: Obstacle) {
        (self.proxy, self.stamps, self.obstacle) = (proxy, stamps, obstacle)
    }
}

/// Collects which intentions proxies have confirmed. Nothing here is stored or replicated.
public final class IntentionLedger: Sendable {
    public struct Confirmation: Sendable {
        public let stamps: [String: String]
        public let time: Instant

        public init(_ stamps: [String: String]) { (self.stamps, self.time) = (stamps, SystemClock.now()) }
    }

    /// The last report of a node to a server.
    public struct Report: Sendable, Codable {
        public var proxies: [HeldIntentions]
        /// In nanoseconds.
        public var age: UInt64
    }

    private struct Received: Sendable {
        var proxies: [HeldIntentions]
        var time: Instant
    }

    /// A server accepts no more connections than this.
    private static let maxEntries: Int = 20_000
    private let builtIn: Mutex<[String: Confirmation]> = Mutex([:])
    private let received: Mutex<[String: Received]> = Mutex([:])
    private let signal: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))

    public init() {}

    // MARK: - This node

    /// Has an element when this node's report may have changed. It has one reader.
    public var changes: AsyncStream<Void> { self.signal.stream }

    public func noteChange() { self.signal.continuation.yield() }

    /// A built-in proxy asks for the rules of its service, and does not tell its id.
    public func confirmBuiltIn(_ stamp: String, of service: String) {
        let name: String = service.asciiLowercased
        self.builtIn.withLock { all in
            all.makeRoom(for: name, within: Self.maxEntries, worth: \.time)
            all[name] = Confirmation([name: stamp])
        }
        self.noteChange()
    }

    /// By service.
    public var builtInConfirmations: [String: Confirmation] { self.builtIn.withLock { $0 } }

    // MARK: - On a server

    public func record(_ proxies: [HeldIntentions], of node: String) {
        let name: String = node.asciiLowercased
        self.received.withLock { all in
            all.makeRoom(for: name, within: Self.maxEntries, worth: \.time)
            all[name] = Received(proxies: proxies, time: SystemClock.now())
        }
    }

    /// By node, in lower case.
    public var reports: [String: Report] {
        let all: [String: Received] = self.received.withLock { $0 }
        let now: Instant = SystemClock.now()
        return all.mapValues { Report(proxies: $0.proxies, age: now.since($0.time).rawValue) }
    }
}
