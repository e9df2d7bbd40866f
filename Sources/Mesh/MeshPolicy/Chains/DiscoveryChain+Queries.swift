import Units

extension DiscoveryChain {
    /// True if no entry leads to another service or to some of the instances only.
    public var isDefault: Bool {
        guard case .resolver(let id) = self.start, case .resolver(let resolver) = self.nodes[self.start] else {
            return false
        }
        guard let target = self.targets[id], target.peer == nil else { return false }
        return resolver.isDefault && target.service.asciiLowercased == self.service.asciiLowercased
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

extension DiscoveryChain.Target {
    /// Nil if Envoy can send this server name.
    public static func problem(ofServerName name: String) -> String? {
        name.utf8.count <= 255 && name.utf8.allSatisfy { (0x21...0x7E).contains($0) }
            ? nil : "must be a host name of at most 255 characters"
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
