import CallRecord

/// The numbers that one report has for a cluster of Envoy. Counters tell what has happened since the last report.
public struct ClusterCounts: Sendable, Equatable {
    public enum Kind: Int, Sendable {
        /// Requests that got a response, perhaps from Envoy itself.
        case completed
        /// Requests, retries and TCP connections that got a connection to an instance.
        case attached
        case forbidden, serverErrors, unavailable, retries, outOfRetries, timeouts
        /// Calls that ended while they waited for a connection.
        case cancelled
        case noInstance, outOfAttempts, connectFailures, connectTimeouts, connections
        /// A call found the limit of connections, or of requests.
        case connectionOverflows, requestOverflows
        case tlsAlerts, refusedCertificates
        // Gauges
        case active, waiting
    }

    static let metrics: [(suffix: StaticString, kind: Kind, isGauge: Bool)] = [
        (".upstream_rq_completed", .completed, false), (".upstream_rq_total", .attached, false),
        (".upstream_rq_403", .forbidden, false), (".upstream_rq_5xx", .serverErrors, false),
        (".upstream_rq_503", .unavailable, false), (".upstream_rq_retry", .retries, false),
        (".upstream_rq_retry_limit_exceeded", .outOfRetries, false), (".upstream_rq_timeout", .timeouts, false),
        (".upstream_rq_cancelled", .cancelled, false), (".upstream_cx_none_healthy", .noInstance, false),
        (".upstream_cx_connect_attempts_exceeded", .outOfAttempts, false),
        (".upstream_cx_connect_fail", .connectFailures, false),
        (".upstream_cx_connect_timeout", .connectTimeouts, false), (".upstream_cx_total", .connections, false),
        (".upstream_cx_overflow", .connectionOverflows, false),
        (".upstream_rq_pending_overflow", .requestOverflows, false),
        (".upstream_rq_active_overflow", .requestOverflows, false), (".ssl.connection_error", .tlsAlerts, false),
        (".ssl.fail_verify_error", .refusedCertificates, false), (".ssl.fail_verify_san", .refusedCertificates, false),
        (".upstream_rq_active", .active, true), (".upstream_rq_pending_active", .waiting, true),
    ]

    private var values: SIMD32<UInt64> = .zero

    public init(_ values: [Kind: UInt64] = [:]) { for (kind, value) in values { self[kind] = value } }

    /// Each is below 2^50, so a sum of a few can't overflow.
    public subscript(kind: Kind) -> UInt64 {
        get { self.values[kind.rawValue] }
        set { self.values[kind.rawValue] = min(newValue, 1 << 50) }
    }

    /// Why calls wait for a connection. Nil if nothing keeps them from getting one.
    private var obstacle: CallCounts.Counter? {
        self[.connectionOverflows] > 0 ? .limit : self[.connectTimeouts] > 0 ? .unreachable : nil
    }

    /// See `CallsUnderWay.stuck`.
    var stuck: CallCounts? {
        if let obstacle = self.obstacle, self[.waiting] > 0 {
            return CallCounts([.requests: self[.waiting], obstacle: self[.waiting]])
        }
        // Envoy counts nothing for a request whose caller gives up between two retries.
        guard self[.retries] > 0, self[.completed] == 0 else { return nil }
        return CallCounts([.requests: 1, self[.connectFailures] > 0 ? .unreachable : .down: 1])
    }

    /// Envoy counts failures and their causes apart. So each cause takes as many failures as it can explain.
    var asRequests: CallCounts {
        // For gRPC, the other proxy's 503 has the status 200.
        var rest: UInt64 = min(self[.completed], max(self[.serverErrors], self[.outOfRetries]))
        var counts: CallCounts = .init([
            .requests: self[.completed], .refused: self[.forbidden], .retries: self[.retries],
        ])
        func take(_ most: UInt64, as cause: CallCounts.Counter) {
            counts[cause] += min(rest, most)
            rest = rest.less(most)
        }
        take(self[.noInstance], as: .noInstance)
        take(self[.requestOverflows], as: .limit)
        take(self[.timeouts], as: self.obstacle ?? .timeout)
        take(self[.refusedCertificates] + self[.tlsAlerts], as: .certificate)
        take(
            self[.outOfRetries].less(self[.serverErrors].less(self[.unavailable] + self[.timeouts])),
            as: self[.connectFailures] > 0 ? .unreachable : .down)
        take(rest, as: .error)
        if let obstacle = self.obstacle {
            // The caller has given up before Envoy's timeout.
            let abandoned: UInt64 = self[.cancelled].less(self[.timeouts])
            counts[.requests] += abandoned
            counts[obstacle] += abandoned
        }
        return counts
    }

    var asConnections: CallCounts {
        var counts: CallCounts = .init([.noInstance: self[.noInstance], .limit: self[.connectionOverflows]])
        counts[self[.refusedCertificates] > 0 ? .certificate : .unreachable] = self[.outOfAttempts]
        if let obstacle = self.obstacle { counts[obstacle] += self[.cancelled] }
        counts[.connections] = self[.attached] + counts.sentInVain
        // With TLS 1.3, the caller's handshake ends before the other proxy looks at its certificate.
        counts[.refused] = min(self[.attached], self[.tlsAlerts].less(self[.connectFailures]))
        return counts
    }
}
