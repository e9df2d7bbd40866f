import AccessPolicy

extension Caller {
    /// True if it runs the service, or decides who may call it. Both must know its callers.
    public func owns(_ service: String) -> Bool {
        self.permits(.write(.service, service)) || self.permits(.write(.intention, service))
    }

    /// No rule is about the services of a peer, so those need the right for all.
    public func sees(_ pair: CallPair) -> Bool {
        func reads(_ service: String, at place: String) -> Bool {
            self.permits(
                CallPair.peer(at: place) == nil ? .read(.service, service) : AccessQuestion(.read, .service, .all))
        }
        if CallPair.peer(at: pair.destinationPlace) == nil, self.owns(pair.destination) { return true }
        return reads(pair.destination, at: pair.destinationPlace)
            && (pair.isPlain || reads(pair.source, at: pair.sourcePlace))
    }
}

extension [FailingCalls] {
    /// Without the pairs, nodes and intentions that the caller may not see.
    public func seen(by caller: Caller) -> [FailingCalls] {
        self.filter { caller.sees($0.pair) }.map { one in
            var seen: FailingCalls = one
            seen.nodes = one.nodes.map { caller.permits(.read(.node, $0)) ? $0 : "one node" }
            if one.cause == .denied, !caller.permits(.read(.intention, one.pair.destination)) { seen.change = nil }
            return seen
        }
    }
}
