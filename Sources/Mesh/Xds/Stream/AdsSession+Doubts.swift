// Envoy may apply parts of a response that it refuses, and still reports the versions from before. So what is in doubt when a
// stream breaks stays in doubt on the next one.

extension AdsSession {
    public typealias Doubts = [ResourceType: [String: [Held]]]

    /// The client may have refused the response in flight, too.
    public var doubts: Doubts {
        var all: Doubts = self.doubtsOfLastStream
        for kind in ResourceType.allCases {
            var doubts: [String: [Held]] = self[kind].doubts
            if let underway = self[kind].underway, underway.resources.count + underway.removed.count > 1 {
                for (name, resource) in underway.resources { doubts[name] = [Held(resource)] }
                for name in underway.removed { doubts[name] = self[kind].versions(of: name) }
            }
            if !doubts.isEmpty { all[kind] = doubts }
        }
        return all
    }

    /// Call this after the first request of the type.
    mutating func inheritDoubts(_ kind: ResourceType) {
        guard let doubts = self.doubtsOfLastStream.removeValue(forKey: kind), self[kind].isResumed else { return }
        self.types[kind.rawValue].doubts = doubts
    }
}
