import Units

/// How callers choose among the instances of a target.
public struct LoadBalancer: Sendable, Equatable {
    public enum Policy: Sendable, Equatable {
        case random
        case roundRobin
        /// Nil for the default number of instances that are compared.
        case leastRequest(choices: Int?)
        /// Nil for the default sizes.
        case ringHash(minimumSize: Int?, maximumSize: Int?)
        case maglev
    }

    /// Requests with the same value go to the same instance.
    public struct HashPolicy: Sendable, Equatable {
        public enum Source: Sendable, Equatable {
            case header(String)
            /// If a lifetime is set, the proxy creates a missing cookie. Zero makes a session cookie.
            case cookie(name: String, path: String, lifetime: Nanoseconds?)
            case queryParameter(String)
            case sourceAddress
        }

        public var source: Source
        /// True ignores the following policies if this one finds a value.
        public var isTerminal: Bool

        public init(_ source: Source, isTerminal: Bool = false) {
            self.source = source
            self.isTerminal = isTerminal
        }
    }

    /// Nil for Envoy's default.
    public var policy: Policy?
    public var hashPolicies: [HashPolicy]

    public init(policy: Policy?, hashPolicies: [HashPolicy] = []) {
        self.policy = policy
        self.hashPolicies = hashPolicies
    }
}

extension LoadBalancer {
    init(_ fields: EntryFields) {
        let ring = fields.object("RingHashConfig")
        let policy: Policy? =
            switch fields.text("Policy") {
            case "random": .random
            case "round_robin": .roundRobin
            case "least_request": .leastRequest(choices: fields.object("LeastRequestConfig").integer("ChoiceCount"))
            case "ring_hash":
                .ringHash(minimumSize: ring.integer("MinimumRingSize"), maximumSize: ring.integer("MaximumRingSize"))
            case "maglev": .maglev
            default: nil
            }
        self.init(policy: policy, hashPolicies: fields.list("HashPolicies").compactMap { HashPolicy($0) })
    }
}

extension LoadBalancer.HashPolicy {
    /// Nil for a source that this version does not know.
    fileprivate init?(_ fields: EntryFields) {
        let (name, cookie) = (fields.text("FieldValue"), fields.object("CookieConfig"))
        let source: Source
        switch fields.text("Field") {
        case _ where fields.flag("SourceIP"): source = .sourceAddress
        case "header": source = .header(name)
        case "query_parameter": source = .queryParameter(name)
        case "cookie":
            let lifetime = cookie.flag("Session") ? Nanoseconds.zero : cookie.duration("TTL")
            source = .cookie(name: name, path: cookie.text("Path"), lifetime: lifetime)
        default: return nil
        }
        self.init(source, isTerminal: fields.flag("Terminal"))
    }
}
