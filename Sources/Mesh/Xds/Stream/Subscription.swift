extension AdsSession {
    /// The state of one resource type on a stream.
    struct Subscription: Sendable {
        /// True if the client has requested the type.
        var isOpen = false
        var wantsAll = false
        var names: Set<String> = []
        /// The resources that the client has accepted, or already had when it connected.
        var held: [String: Held] = [:]
        /// True if the client has some resources from an earlier stream in versions that are unknown here.
        var hasUnknown = false
        /// True if the client brought resources from an earlier stream.
        var isResumed: Bool = false
        /// Resources whose state at the client is not known, with the versions that it may have instead of the held one.
        /// They are sent or removed again, which ends the doubt.
        var doubts: [String: [Held]] = [:]
        /// Names of resources that must be sent even if they have not changed.
        var due: Set<String> = []
        /// The response in flight: sent, but neither accepted nor refused yet.
        var underway: Underway?
        var refusals: [String: Refusal] = [:]
        /// Resources of a refused response. It is not known yet which of them was refused.
        var suspects: Set<String> = []
        /// True if the client has accepted or refused a response.
        var hasAnswered: Bool = false
        var acceptedCount = 0
        /// The number of accepted responses that removed something.
        var removalCount: Int = 0
        /// True if the client needs a first response, even an empty one.
        var owesFirstAnswer = false
    }

    public struct Held: Sendable {
        var version: String
        /// Nil if the content of this version is unknown.
        var resource: EncodedResource?
        /// Counts the accepted response that brought it. 0 for what the client had when it connected.
        var acceptance: Int = 0
    }

    struct Underway: Sendable {
        var nonce: String
        var resources: [String: EncodedResource]
        /// The names of the resources that were sent in their plainer form.
        var plainer: Set<String>
        var removed: Set<String>
        /// The variant `whole` repeats the held versions of doubtful resources. Each may be a change for the client.
        var repeated: Set<String>
        /// The needs of the resource when it was sent. Only a response with a single resource has them.
        var needs: Needs?
    }

    /// The state of all that a listener or route relies on. A refusal holds only while this stays the same.
    struct Needs: Sendable {
        /// When each of its clusters was accepted. Versions would hide a cluster that changed and changed back.
        var clusters: [Int?]
        /// A number for listeners that grows with each new secret, and when another listener frees its address.
        var surroundings: Int
    }

    struct Refusal: Sendable {
        /// The refused version, followed by the versions of its plainer forms that were refused, too.
        var versions: [String]
        var reason: String
        var needs: Needs?
        /// False if a repeated resource may have been the bad one.
        var isCertain: Bool
    }
}

extension AdsSession.Held {
    init(_ resource: EncodedResource) { self.init(version: resource.version, resource: resource) }
}

extension AdsSession.Subscription {
    /// The form to send: the first that the client has not refused, or else the last.
    func form(of resource: EncodedResource) -> EncodedResource {
        guard let last = resource.plainer.last, let refused = self.refusals[resource.name]?.versions,
            refused.contains(resource.version)
        else { return resource }
        return resource.plainer.first { !refused.contains($0.version) } ?? last
    }

    func holdsPlainerForm(of resource: EncodedResource) -> Bool {
        resource.plainer.contains { $0.version == self.held[resource.name]?.version }
    }

    /// Handles the client's acceptance or refusal of the response in flight.
    mutating func settle(_ request: AdsRequest) -> AdsSession.Directive? {
        guard let underway = self.underway, underway.nonce == request.nonce else { return nil }
        (self.underway, self.hasAnswered) = (nil, true)
        guard let reason = request.refusal else {
            self.accept(underway)
            return nil
        }
        let isNews: Bool = self.refuse(underway, request.type, reason)
        let names: [String] = underway.resources.keys.sorted()
        let keepsOld: Bool = names.allSatisfy { self.held[$0] != nil }
        return isNews ? .refused(request.type, names: names, reason: reason, keepsOld: keepsOld) : nil
    }

    private mutating func accept(_ underway: AdsSession.Underway) {
        self.acceptedCount += 1
        if !underway.removed.isEmpty { self.removalCount += 1 }
        for name in underway.removed { self.forget(name) }
        for name in underway.repeated { self.doubts[name] = nil }
        for (name, refusal) in self.refusals where !refusal.isCertain { self.tryAgain(name) }
        for (name, resource) in underway.resources {
            self.forget(name)
            self.held[name] = AdsSession.Held(
                version: resource.version, resource: resource, acceptance: self.acceptedCount)
            // If only the plainer form was accepted, the normal form remains refused. But if that form had been refused, too,
            // the cause has gone.
            let wasRefused: Bool = self.refusals[name]?.versions.contains(resource.version) == true
            if wasRefused || !underway.plainer.contains(name) { self.refusals[name] = nil }
        }
    }

    /// Envoy applies nothing of a response that it can't decode. Otherwise it applies the removals and the good
    /// resources, and still refuses the response. The refusal does not say which happened.
    /// - Returns: False if the log has this refusal already.
    private mutating func refuse(_ underway: AdsSession.Underway, _ kind: ResourceType, _ reason: String) -> Bool {
        // The client may still have resources of an earlier stream, which only an accepted response removes.
        if self.acceptedCount == 0, self.wantsAll, !underway.resources.isEmpty { self.owesFirstAnswer = true }
        for name in underway.removed {
            let versions: [AdsSession.Held] = self.versions(of: name)
            self.forget(name)
            // A client that refuses bare removals would refuse them for ever.
            if !underway.resources.isEmpty { self.doubts[name] = versions }
        }
        guard underway.resources.count == 1, let (name, resource) = underway.resources.first else {
            self.suspects.formUnion(underway.resources.keys)
            for (name, resource) in underway.resources {
                self.doubts[name, default: []].append(AdsSession.Held(resource))
            }
            return true
        }
        self.suspects.remove(name)
        self.doubts[name]?.removeAll { $0.version == resource.version }
        // Envoy stores a secret or a filter before it tries it, so the good one must come again.
        if kind == .secret || kind == .filter { self.doubt(name) }
        let last: AdsSession.Refusal? = self.refusals[name]
        let earlier: AdsSession.Refusal? = underway.plainer.isEmpty ? nil : last
        let refusal = AdsSession.Refusal(
            versions: (earlier?.versions ?? []).filter { $0 != resource.version } + [resource.version], reason: reason,
            needs: earlier?.needs ?? underway.needs, isCertain: underway.repeated.isEmpty)
        self.refusals[name] = refusal
        return last?.versions != refusal.versions || last?.reason != reason
    }

    /// Forgets the refusal. The resource is then sent alone, because it may still be bad.
    mutating func tryAgain(_ name: String) {
        self.refusals[name] = nil
        self.suspects.insert(name)
    }

    /// All versions of the resource that the client may have, but for the response in flight.
    func versions(of name: String) -> [AdsSession.Held] {
        (self.held[name].map { [$0] } ?? []) + (self.doubts[name] ?? [])
    }

    /// Notes that these names are sent now. A client that waits for a name may lack the held version: Envoy accepts a
    /// response that it ignores because it had just given up the name.
    mutating func answer(_ names: [String]) {
        for name in names where self.due.remove(name) != nil && !self.wantsAll { self.doubt(name) }
    }

    /// The client may have lost the held version.
    private mutating func doubt(_ name: String) {
        if self.held[name] != nil, self.doubts[name] == nil { self.doubts[name] = [] }
    }

    private mutating func forget(_ name: String) {
        self.held[name] = nil
        self.doubts[name] = nil
        self.suspects.remove(name)
    }

    /// The client drops what it has not requested, also if it arrives later and is accepted.
    mutating func forgetUnrequested() {
        guard !self.wantsAll else { return }
        for name in self.held.keys where !self.names.contains(name) { self.forget(name) }
        for name in self.doubts.keys where !self.names.contains(name) { self.forget(name) }
    }

    /// Forgets the refusals of resources that the client no longer wants, or that have changed or are gone.
    mutating func forgetOldRefusals(_ wanted: [String: EncodedResource]) {
        for (name, refusal) in self.refusals {
            let isCurrent = wanted[name].map { refusal.versions.contains($0.version) } ?? false
            if !isCurrent || !(self.wantsAll || self.names.contains(name)) { self.refusals[name] = nil }
        }
    }

    /// Handles the first request of the type.
    mutating func open(_ request: AdsRequest, _ variant: AdsSession.Variant) {
        self.isOpen = true
        self.wantsAll = request.type.isWildcard && request.subscribe.isEmpty
        self.owesFirstAnswer = self.wantsAll
        // After a reconnect, unchanged resources are not sent again.
        guard variant == .incremental, !request.versions.isEmpty else { return }
        self.held = request.versions.mapValues { AdsSession.Held(version: $0, resource: nil) }
        self.hasUnknown = true
        self.isResumed = true
    }

    mutating func subscribe(_ request: AdsRequest, _ variant: AdsSession.Variant) {
        switch variant {
        case .incremental:
            for name in request.unsubscribe { self.unsubscribe(name) }
            for name in request.subscribe {
                if name == "*" {
                    self.wantsAll = true
                    continue
                }
                self.names.insert(name)
                // A client that requests a resource waits for it, unless it has reported its version.
                if request.versions[name] == nil { self.due.insert(name) }
            }
        case .whole:
            let names = Set(request.subscribe)
            self.due.formUnion(names.subtracting(self.names))
            if !self.wantsAll { self.due.formIntersection(names) }
            self.names = names
        }
    }

    private mutating func unsubscribe(_ name: String) {
        if name == "*" { self.wantsAll = false }
        self.names.remove(name)
        self.due.remove(name)
        if !self.wantsAll { self.forget(name) }
    }

    /// Recognizes resources that the client already has, by their versions.
    mutating func recognize(_ resources: [String: EncodedResource]) {
        guard self.hasUnknown else { return }
        self.hasUnknown = false
        for (name, held) in self.held where held.resource == nil {
            let forms = resources[name].map { [$0] + $0.plainer } ?? []
            if let ours = forms.first(where: { $0.version == held.version }) {
                self.held[name] = AdsSession.Held(version: held.version, resource: ours)
            } else {
                self.hasUnknown = true
            }
        }
    }
}
