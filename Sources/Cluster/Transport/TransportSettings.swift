import NIOCore
import Units

/// The tuning parameters of connections. `complaint` names the first invalid setting.
public struct TransportSettings: Sendable, Equatable {
    /// The largest frame. A longer one closes the connection with an error text.
    public var frameBytes: ByteCount = .mebibytes(16)
    /// The largest frame before the peer is identified, and on bootstrap connections.
    public var frameBytesBeforeGreeting: ByteCount = .kibibytes(64)
    public var connectTimeout: Nanoseconds = .seconds(5)
    /// The timeout for TLS and greeting together.
    public var handshakeTimeout: Nanoseconds = .seconds(5)
    /// The longest life of a bootstrap connection.
    public var joinTimeout: Nanoseconds = .seconds(10)
    /// A connection on which nothing arrives for this long is closed. This detects half-open connections.
    public var idleTimeout: Nanoseconds = .seconds(10)
    /// The interval at which the connecting side sends a keep-alive.
    public var keepAliveInterval: Nanoseconds = .seconds(3)
    /// How long a connection may still bring answers after one with newer certificates has replaced it.
    public var farewell: Nanoseconds = .seconds(5)
    /// The smallest and the largest wait before reconnecting. The wait doubles, with random variation.
    public var backoffMin: Nanoseconds = .milliseconds(50)
    public var backoffMax: Nanoseconds = .seconds(1)
    /// True to reconnect only for a call. Otherwise thousands of agents would each call a dead server once a second.
    public var reconnectsOnDemand: Bool = false
    /// The limits for Raft messages that wait to be written to one peer. Above either limit, the oldest messages that
    /// are not snapshot chunks are dropped.
    public var raftQueueMessages: Int = 4096
    public var raftQueueBytes: ByteCount = .mebibytes(32)
    /// The largest number of unanswered calls on one connection, and of bytes in calls that have not been written yet.
    public var callsMax: Int = 40_000
    public var callQueueBytes: ByteCount = .mebibytes(64)
    /// The largest number of calls from one peer that are answered at the same time. Further calls get status 429.
    public var inboundCallsMax: Int = 40_000
    /// With this many calls, the cluster's connection takes only its own. An agent has 4,096 views.
    public var sharedCallsMax: Int = 7000
    /// The connection for clients is closed when it has had no call for this long, or up to twice as long.
    public var unusedTimeout: Nanoseconds = .seconds(30)
    /// The size of the large responses that wait for all sockets of a listener.
    public var replyQueueBytes: ByteCount = .mebibytes(256)
    public var listenerConnectionsMax: Int = 40_000
    /// The largest number of these connections that have not been identified yet, for one address. All share twice as many.
    public var listenerStrangersMax: Int = 2_048
    public var poolConnectionsMax: Int = 256

    public init() {}

    public var complaint: String? {
        if self.frameBytes < .mebibytes(1) { return "frameBytes must be at least 1 MiB" }
        if self.frameBytes.rawValue > Int(Int32.max) { return "frameBytes must be below 2 GiB" }
        if self.frameBytesBeforeGreeting < .kibibytes(16) { return "frameBytesBeforeGreeting must be at least 16 KiB" }
        if self.connectTimeout == .zero { return "connectTimeout must be positive" }
        if self.handshakeTimeout == .zero { return "handshakeTimeout must be positive" }
        if self.joinTimeout == .zero { return "joinTimeout must be positive" }
        if self.keepAliveInterval == .zero { return "keepAliveInterval must be positive" }
        if self.idleTimeout <= self.keepAliveInterval { return "idleTimeout must exceed keepAliveInterval" }
        if self.backoffMin == .zero { return "backoffMin must be positive" }
        if self.backoffMax < self.backoffMin { return "backoffMax must not be below backoffMin" }
        if self.raftQueueMessages < 1 { return "raftQueueMessages must be at least 1" }
        if self.raftQueueBytes < .mebibytes(1) { return "raftQueueBytes must be at least 1 MiB" }
        if self.callsMax < 1 { return "callsMax must be at least 1" }
        if self.callQueueBytes < self.frameBytes { return "callQueueBytes must not be below frameBytes" }
        if self.inboundCallsMax < 1 { return "inboundCallsMax must be at least 1" }
        if self.unusedTimeout == .zero { return "unusedTimeout must be positive" }
        if self.listenerConnectionsMax < 1 { return "listenerConnectionsMax must be at least 1" }
        if self.listenerStrangersMax < 1 { return "listenerStrangersMax must be at least 1" }
        if self.poolConnectionsMax < 1 { return "poolConnectionsMax must be at least 1" }
        return nil
    }
}

extension Nanoseconds {
    var timeAmount: TimeAmount { .nanoseconds(Int64(clamping: self.rawValue)) }
}
