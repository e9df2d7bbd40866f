import Synchronization
import Units

/// The settings `limits.request_limits`, `limits.rpc_rate` and `limits.rpc_max_burst`. A rate is in requests per second, and a
/// negative one means no limit. For `rpc`, so does 0.
public struct RequestRates: Sendable, Equatable {
    public enum Mode: String, Sendable { case disabled, permissive, enforcing }

    /// For `read` and `write`.
    public var mode: Mode = .disabled
    public var read: Double = -1
    public var write: Double = -1
    public var rpc: Double = -1
    public var rpcBurst: Int = 1000

    public init() {}
}

/// A token bucket for each of the configured rates. All callers share them.
public final class RateLimiter: Sendable {
    public enum Kind: Int, Sendable, CaseIterable { case read, write, rpc }

    public enum Verdict: Sendable {
        case within
        /// The rate is exceeded, but the mode is `permissive`.
        case tolerated
        case refused
    }

    private struct Bucket {
        var tokens: Double = .infinity
        var filled: Instant = .start
        var exceeded: UInt64 = 0
    }

    private struct State {
        var rates = RequestRates()
        var buckets: [Bucket] = Kind.allCases.map { _ in Bucket() }
    }

    private let hasLimits: Atomic<Bool> = Atomic(false)
    private let state: Mutex<State> = Mutex(State())

    public init(_ rates: RequestRates) { self.reload(rates) }

    public var isOn: Bool { self.hasLimits.load(ordering: .relaxed) }

    public var mode: RequestRates.Mode { self.state.withLock { $0.rates.mode } }

    /// Other rates begin with full buckets.
    public func reload(_ rates: RequestRates) {
        self.state.withLock { state in
            if state.rates == rates { return }
            state.rates = rates
            for place in state.buckets.indices { state.buckets[place].tokens = .infinity }
            self.hasLimits.store(rates.mode != .disabled || rates.rpc > 0, ordering: .relaxed)
        }
    }

    public func take(_ kind: Kind, at now: Instant) -> Verdict {
        self.state.withLock { state in
            let rates: RequestRates = state.rates
            let rate: Double = kind == .rpc ? rates.rpc : kind == .read ? rates.read : rates.write
            if kind == .rpc ? rate <= 0 : rate < 0 || rates.mode == .disabled { return .within }
            // Consul's servers allow the requests of ten seconds at once.
            let burst: Double = kind == .rpc ? Double(rates.rpcBurst) : (10 * rate).rounded(.up)
            var bucket: Bucket = state.buckets[kind.rawValue]
            defer { state.buckets[kind.rawValue] = bucket }
            bucket.tokens = min(bucket.tokens + rate * Double(now.since(bucket.filled).rawValue) / 1e9, burst)
            bucket.filled = max(bucket.filled, now)
            if bucket.tokens >= 1 {
                bucket.tokens -= 1
                return .within
            }
            bucket.exceeded += 1
            return kind != .rpc && rates.mode == .permissive ? .tolerated : .refused
        }
    }

    public func giveBack(_ kind: Kind) { self.state.withLock { $0.buckets[kind.rawValue].tokens += 1 } }

    /// The requests above the rate since the start.
    public func exceeded(_ kind: Kind) -> UInt64 { self.state.withLock { $0.buckets[kind.rawValue].exceeded } }
}
