import Units

extension DiscoveryChain {
    /// True if no entry leads to another service or to some of the instances only.
    public var isDefault: Bool {
        guard case .resolver(let id) = self.start, case .resolver(let resolver) = self.nodes[self.start] else {
            return false
        }
        return resolver.isDefault && self.targets[id]?.service.asciiLowercased == self.service.asciiLowercased
    }

    /// The legs of a splitter share one way of hashing: the first that one of them has. Nil if none has any.
    public func hashing(among splits: [Split]) -> Definition? {
        for split in splits {
            guard case .resolver(let resolver) = self.nodes[split.next], let balancer = resolver.loadBalancer else {
                continue
            }
            if balancer.isHashing { return resolver.loadBalancerDefinition }
        }
        return nil
    }
}

extension LoadBalancer {
    /// True if the instance depends on the content or the source of a request.
    public var isHashing: Bool {
        switch self.policy {
        case .ringHash, .maglev: true
        case .random, .roundRobin, .leastRequest, nil: false
        }
    }
}
