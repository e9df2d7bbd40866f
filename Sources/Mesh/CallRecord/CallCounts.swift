/// Why calls fail.
public enum CallCause: String, Sendable, Codable, CaseIterable {
    case denied, refused
    case noInstance = "no-instance"
    case unreachable, certificate, limit, timeout, down, error

    /// Continues a sentence about calls.
    public var text: String {
        switch self {
        case .denied: "the intentions deny them"
        case .refused: "they are refused although the intentions allow them"
        case .noInstance: "there is no healthy instance"
        case .unreachable: "no connection to an instance succeeds"
        case .certificate: "a proxy refuses the other's certificate"
        case .limit: "the caller's proxy is at a limit of connections or requests"
        case .timeout: "no response comes in time"
        case .down: "the program behind the proxy does not take them"
        case .error: "the response is an error"
        }
    }
}

/// What the proxies at both ends have counted for one pair. Either end may be missing, so each has counters of its own.
public struct CallCounts: Sendable, Equatable {
    /// The raw values are stored.
    public enum Counter: Int, Sendable, CaseIterable {
        // By the caller's proxy. A call is a request, or a connection whose requests it does not read.
        case requests, connections
        /// Requests with the status 403, and connections that the other proxy has ended with a TLS alert.
        case refused
        case retries
        case noInstance, unreachable, certificate, limit, timeout, down, error
        // By the destination's proxy. It counts each retry as a call.
        case receivedRequests, receivedConnections, denied
        /// Those that no caller's proxy of this datacenter counts: the statuses of gRPC, and the errors of other sites' calls.
        case receivedErrors
        /// The caller has left before a response began.
        case unanswered

        public var isOfDestination: Bool { self.rawValue >= Self.receivedRequests.rawValue }
    }

    var values: SIMD16<UInt64> = .zero

    static let causes: [(counter: Counter, cause: CallCause)] = [
        (.noInstance, .noInstance), (.unreachable, .unreachable), (.certificate, .certificate), (.limit, .limit),
        (.timeout, .timeout), (.down, .down), (.error, .error),
    ]

    public init(_ values: [Counter: UInt64] = [:]) { for (counter, value) in values { self[counter] = value } }

    public subscript(counter: Counter) -> UInt64 {
        get { self.values[counter.rawValue] }
        set { self.values[counter.rawValue] = newValue }
    }

    public var isZero: Bool { self.values == .zero }

    public static func += (left: inout CallCounts, right: CallCounts) { left.values &+= right.values }

    public var sent: UInt64 { self[.requests] &+ self[.connections] }
    public var received: UInt64 { self[.receivedRequests] &+ self[.receivedConnections] }
    /// The failures that the caller's proxy has seen.
    public var sentInVain: UInt64 { Self.causes.reduce(0) { $0 &+ self[$1.counter] } }

    // Neither end counts more than what has happened. So the greater number is exact if one end has missed nothing.

    public var calls: UInt64 { max(self.sent, self.received.less(self[.retries])) }
    public var requests: UInt64 { max(self[.requests], self[.receivedRequests].less(self[.retries])) }
    public var connections: UInt64 { max(self[.connections], self[.receivedConnections]) }

    /// Only the destination's proxy can tell a denial from the service's own 403.
    public var denied: UInt64 { min(self.received > 0 ? self[.denied] : self[.refused], self.calls) }

    /// The numbers above 0.
    public var failures: [CallCause: UInt64] {
        var found: [CallCause: UInt64] = [:]
        for (counter, cause) in Self.causes { found[cause] = self[counter] }
        found[.error] = max(self[.error], self[.receivedErrors].less(self[.retries]))
        found[.timeout] = max(self[.timeout], self[.unanswered].less(self[.retries]))
        return found.filter { $0.value > 0 }
    }

    public var failed: UInt64 { self.failures.values.reduce(0, &+) }

    /// True if the intentions have let some call pass, or had none to decide on.
    public var isAdmitted: Bool {
        self.received > 0 ? self.received > self[.denied] : self.sent == 0 || self.sent > self[.refused]
    }
}

extension UInt64 {
    /// The difference, and at least 0.
    public func less(_ other: UInt64) -> UInt64 { self - Swift.min(self, other) }
}
