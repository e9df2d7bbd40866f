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
        /// Names of resources that must be sent even if they have not changed.
        var due: Set<String> = []
        /// The response in flight: sent, but neither accepted nor refused yet.
        var underway: Underway?
        /// The nonce of the last response.
        var nonce = ""
        var refusals: [String: Refusal] = [:]
        /// Resources of a refused response. It is not known yet which of them was refused.
        var suspects: Set<String> = []
        var acceptedCount = 0
        /// True if the client needs a first response, even an empty one.
        var owesFirstAnswer = false
    }

    struct Held: Sendable {
        var version: String
        /// Nil if the content of this version is unknown.
        var resource: EncodedResource?
    }

    struct Underway: Sendable {
        var nonce: String
        var resources: [String: EncodedResource]
        /// The names of the resources that were sent in their plainer form.
        var plainer: Set<String>
        var removed: [String]
    }

    struct Refusal: Sendable, Equatable {
        /// The refused version, followed by the versions of its plainer forms that were refused, too.
        var versions: [String]
        var reason: String
    }
}

extension AdsSession.Subscription {
    /// The form to send: the first that the client has not refused, or else the last.
    func form(of resource: EncodedResource) -> EncodedResource {
        guard let last = resource.plainer.last, let refused = self.refusals[resource.name]?.versions,
            refused.contains(resource.version)
        else { return resource }
        return resource.plainer.first { !refused.contains($0.version) } ?? last
    }

    /// Handles the client's acceptance or refusal of the response in flight.
    mutating func settle(_ request: AdsRequest) -> AdsSession.Directive? {
        guard let underway = self.underway, underway.nonce == request.nonce else { return nil }
        self.underway = nil
        for name in underway.removed { self.held[name] = nil }
        guard let reason = request.refusal else {
            self.acceptedCount += 1
            for (name, resource) in underway.resources {
                self.held[name] = AdsSession.Held(version: resource.version, resource: resource)
                // If only the plainer form was accepted, the normal form remains refused.
                if !underway.plainer.contains(name) { self.refusals[name] = nil }
                self.suspects.remove(name)
            }
            return nil
        }
        let names = underway.resources.keys.sorted()
        if names.count == 1, let resource = underway.resources[names[0]] {
            let earlier = underway.plainer.isEmpty ? [] : self.refusals[names[0]]?.versions ?? []
            let refusal = AdsSession.Refusal(versions: earlier + [resource.version], reason: reason)
            self.suspects.remove(names[0])
            // The log has this one already.
            if self.refusals.updateValue(refusal, forKey: names[0]) == refusal { return nil }
        } else {
            self.suspects.formUnion(names)
        }
        return .refused(request.type, names: names, reason: reason)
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
            if !self.wantsAll { self.held = self.held.filter { names.contains($0.key) } }
            self.names = names
        }
    }

    private mutating func unsubscribe(_ name: String) {
        if name == "*" { self.wantsAll = false }
        self.names.remove(name)
        self.due.remove(name)
        if !self.wantsAll { self.held[name] = nil }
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
