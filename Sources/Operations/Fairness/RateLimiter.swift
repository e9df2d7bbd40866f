import Synchronization
import Threads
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

/// Shares each of the configured rates among the callers.
public final class RateLimiter: Sendable {
    public enum Kind: Int, Sendable, CaseIterable { case read, write, rpc }

    public enum Verdict: Sendable {
        case within
        /// The rate is exceeded, but the mode is `permissive`.
        case tolerated
        case refused
    }

    private struct Bucket {
        var quota = Quota.Rate()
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
            for place in state.buckets.indices { state.buckets[place].quota = Quota.Rate() }
            self.hasLimits.store(rates.mode != .disabled || rates.rpc > 0, ordering: .relaxed)
        }
    }

    public func take(_ kind: Kind, for owner: Owner, at now: Instant) -> Verdict {
        self.state.withLock { state in
            let rates: RequestRates = state.rates
            let rate: Double = kind == .rpc ? rates.rpc : kind == .read ? rates.read : rates.write
            if kind == .rpc ? rate <= 0 : rate < 0 || rates.mode == .disabled { return .within }
            // Consul's servers allow the requests of ten seconds at once.
            let burst: Double = kind == .rpc ? Double(rates.rpcBurst) : (10 * rate).rounded(.up)
            if state.buckets[kind.rawValue].quota.take(for: owner, perSecond: rate, burst: burst, at: now) {
                return .within
            }
            state.buckets[kind.rawValue].exceeded += 1
            return kind != .rpc && rates.mode == .permissive ? .tolerated : .refused
        }
    }

    public func giveBack(_ kind: Kind, for owner: Owner) {
        self.state.withLock { $0.buckets[kind.rawValue].quota.giveBack(for: owner) }
    }

    /// The requests above the rate since the start.
    public func exceeded(_ kind: Kind) -> UInt64 { self.state.withLock { $0.buckets[kind.rawValue].exceeded } }
}
