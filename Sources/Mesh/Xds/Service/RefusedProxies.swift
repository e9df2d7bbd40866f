import LocalAgent
import Units

/// The proxies whose last stream this agent has refused or ended. Envoy tries again for ever, and the log gets each reason once.
public struct RefusedProxies: Sendable {
    private struct Refusal {
        var error: XdsError
        var envoyVersion: String
        /// The time of the first refusal, in nanoseconds since 1970.
        var first: UInt64
        var last: UInt64
    }

    /// The refusals by id. "" stands for all clients that have not sent one.
    private var refusals: [String: Refusal] = [:]

    /// Envoy pauses at most 30 s between its attempts. After a longer silence, it has stopped.
    private static let memory = Nanoseconds.seconds(60)
    /// Clients choose their ids.
    private static let mostProxies = 1024

    public init() {}

    /// Returns false if the proxy was just refused for the same reason.
    /// - Parameter now: in nanoseconds since 1970.
    public mutating func note(_ error: XdsError, of id: String, envoyVersion: String, at now: UInt64) -> Bool {
        if let known = self.refusals[id], known.error == error, Self.isRecent(known, at: now) {
            self.refusals[id]?.last = now
            return false
        }
        if self.refusals.count >= Self.mostProxies,
            let oldest = self.refusals.min(by: { $0.value.last < $1.value.last })
        {
            self.refusals[oldest.key] = nil
        }
        self.refusals[id] = Refusal(error: error, envoyVersion: envoyVersion, first: now, last: now)
        return true
    }

    public mutating func accepted(_ id: String) { self.refusals[id] = nil }

    /// The proxies that still try, without the normal ends of streams.
    public func status(at now: UInt64) -> [ProxyStream] {
        self.refusals.filter { Self.isRecent($0.value, at: now) && !$0.value.error.isNormal }.map { id, refusal in
            ProxyStream(
                refused: id, envoyVersion: refusal.envoyVersion, since: refusal.first, reason: "\(refusal.error)")
        }
    }

    private static func isRecent(_ refusal: Refusal, at now: UInt64) -> Bool {
        now < refusal.last + Self.memory.rawValue
    }
}

extension ProxyStream {
    init(refused id: String, envoyVersion: String, since: UInt64, reason: String) {
        self.init(
            proxyID: id, envoyVersion: envoyVersion, isIncremental: false, since: since, lastAnswer: nil, resources: [])
        self.isConnected = false
        self.problems = [.init(service: "", text: "the agent refuses this proxy: \(reason)")]
    }
}

extension XdsError {
    /// True if nothing is wrong. For example, Nomad deregisters a sidecar some seconds before it stops its Envoy.
    var isNormal: Bool {
        switch self {
        case .deregistered, .changed, .shuttingDown: true
        case .unknownProxy, .notAProxy, .badRequest, .overloaded, .badCertificate, .denied: false
        }
    }
}
