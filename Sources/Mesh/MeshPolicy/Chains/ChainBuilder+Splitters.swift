extension ChainBuilder {
    /// Nil if the service has no splitter.
    mutating func splitter(of service: String, depth: Int) throws(ChainError) -> NodeName? {
        if self.splitters[service] != nil { return .splitter(service) }
        // Serai 0.1.0 accepted splitters without splits.
        guard let entry = self.entries.splitter(of: service), !entry.legs.isEmpty else { return nil }
        if self.leavesOutRoutes {
            self.effects["protocol"] = self.view.protocol
            return nil
        }
        if depth >= Limit.nestedSplitters {
            throw ChainError(
                "discovery chain \(quote(self.service)) has more than \(Limit.nestedSplitters) nested splitters")
        }
        // Splitters in a circle meet this one again. They are refused later.
        self.splitters[service] = []
        var legs: [DiscoveryChain.Split] = []
        for leg in entry.legs {
            try self.step()
            let next = try self.next(leg, of: service, depth: depth)
            legs.append(
                DiscoveryChain.Split(
                    weight: leg.weight.hundredthsOfPercent, requestHeaders: leg.requestHeaders,
                    responseHeaders: leg.responseHeaders, next: next, definition: leg.definition))
        }
        self.splitters[service] = legs
        return .splitter(service)
    }

    /// A leg to the splitter's own service does not lead to the splitter again.
    private mutating func next(
        _ leg: SplitterEntry.Leg, of service: String, depth: Int
    ) throws(ChainError) -> NodeName {
        let other = leg.service.isEmpty ? service : self.spelled(leg.service)
        if other != service, leg.subset.isEmpty, let inner = try self.splitter(of: other, depth: depth + 1) {
            return inner
        }
        return .resolver(
            try self.resolve(Location(service: other, subset: leg.subset, datacenter: self.view.datacenter)))
    }

    // MARK: - Circles

    /// Resolvers find their own circles. So only splitters can form one here.
    func refuseCircles(from start: NodeName) throws(ChainError) {
        var path: [NodeName] = []
        var done: Set<NodeName> = []
        try self.refuseCircles(from: start, &path, &done)
    }

    /// The last leg comes first, as in Consul, so that the error names the same circle.
    private func refuseCircles(
        from name: NodeName, _ path: inout [NodeName], _ done: inout Set<NodeName>
    ) throws(ChainError) {
        if done.contains(name) { return }
        let isCircle = path.contains(name)
        path.append(name)
        if isCircle {
            throw ChainError("detected circular reference: [\(path.map(\.text).joined(separator: " -> "))]")
        }
        switch name {
        case .router: for route in self.routes.reversed() { try self.refuseCircles(from: route.next, &path, &done) }
        case .splitter(let service):
            for leg in (self.splitters[service] ?? []).reversed() {
                try self.refuseCircles(from: leg.next, &path, &done)
            }
        case .resolver: break
        }
        path.removeLast()
        done.insert(name)
    }

    // MARK: - Folding

    /// Replaces legs that lead to a splitter by the legs of that splitter.
    mutating func foldSplitters() throws(ChainError) {
        var folded: [String: [DiscoveryChain.Split]] = [:]
        // The result does not depend on this order, but the error of a chain that is too large might.
        for service in self.splitters.keys.sorted() { _ = try self.fold(service, &folded) }
        self.splitters = folded
    }

    private mutating func fold(
        _ service: String, _ folded: inout [String: [DiscoveryChain.Split]]
    ) throws(ChainError) -> [DiscoveryChain.Split] {
        if let known = folded[service] { return known }
        var legs: [DiscoveryChain.Split] = []
        var bytes = 0
        for outer in self.splitters[service] ?? [] {
            let own = outer.definition.json.utf8.count + outer.next.text.utf8.count
            guard case .splitter(let other) = outer.next else {
                legs.append(outer)
                bytes += own
                continue
            }
            let inners = try self.fold(other, &folded)
            for inner in inners {
                try self.step()
                legs.append(outer.followed(by: inner))
            }
            bytes += own * inners.count + (self.splitterBytes[other] ?? 0)
        }
        try self.count(bytes: bytes)
        self.splitterBytes[service] = bytes
        folded[service] = legs
        return legs
    }
}

extension DiscoveryChain.Split {
    /// A request meets the outer leg first. A response meets the inner one first.
    fileprivate func followed(by inner: DiscoveryChain.Split) -> DiscoveryChain.Split {
        let weight = SplitWeight(hundredthsOfPercent: inner.weight)
            .of(SplitWeight(hundredthsOfPercent: self.weight))
        return DiscoveryChain.Split(
            weight: weight.hundredthsOfPercent, requestHeaders: self.requestHeaders + inner.requestHeaders,
            responseHeaders: inner.responseHeaders + self.responseHeaders, next: inner.next,
            definition: inner.definition)
    }
}

extension DiscoveryChain.NodeName {
    /// In error texts.
    fileprivate var text: String {
        switch self {
        case .router(let service): "router:\(service).default"
        case .splitter(let service): "splitter:\(service).default"
        case .resolver(let id): "resolver:\(id)"
        }
    }
}
