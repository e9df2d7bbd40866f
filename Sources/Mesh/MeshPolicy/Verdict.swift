import Registry
import Units

/// A decision and why it was made.
public struct Verdict: Sendable, Equatable {
    public enum Reason: Sendable, Equatable {
        /// No intention names the source, so the fallback decides.
        case noIntention
        /// The intention allows or denies everything.
        case intention
        /// The permission at this place is the first one that matches, counted from 0.
        case permission(Int)
        /// None of the intention's permissions matches, so the fallback decides.
        case noPermission
        /// The rules depend on the request, but nothing reads it.
        case unreadRequest
        /// The destination demands a token, and the request has none or another one.
        case noToken
        /// Proxies refuse such a request before they ask any rule.
        case malformedRequest
        /// The path hides dots, so services could read it as another path. No permission allows it.
        case hiddenDots
        /// The permission at this place can't be evaluated. It denies everything that no earlier permission allows.
        case unreadablePermission(Int)
    }

    public var action: Intention.Action
    /// The intention that applies to the source. Nil if there is none.
    public var intention: Intention?
    public var reason: Reason
}

extension DestinationRules {
    /// The result of `decide` with the rule that made it.
    public func explain(from source: String, request: RequestFacts?) -> Verdict {
        let intention = self.intention(from: source)
        return Verdict(
            action: self.decide(from: source, request: request), intention: intention,
            reason: self.reason(intention, request))
    }

    private func reason(_ intention: Intention?, _ request: RequestFacts?) -> Verdict.Reason {
        let rule = intention?.rule ?? .action(self.fallback)
        if let token, rule != .action(.deny) {
            guard let request else { return .unreadRequest }
            guard let request = self.normalization.apply(to: request) else { return .malformedRequest }
            if !token.test.fits(request) { return .noToken }
        }
        if intention == nil { return .noIntention }
        guard case .permissions(let permissions) = rule else { return .intention }
        guard let request else { return .unreadRequest }
        guard let request = self.normalization.apply(to: request) else { return .malformedRequest }
        if Self.hidden.fits(request) { return .hiddenDots }
        for (place, permission) in permissions.enumerated() {
            guard let test = permission.test(self.normalization) else { return .unreadablePermission(place) }
            if test.fits(request) { return .permission(place) }
            if permission.withoutToken(self.normalization)?.fits(request) == true { return .permission(place) }
        }
        return .noPermission
    }
}

extension Registry {
    /// The result of `decision` with the rule that made it.
    /// - Parameter peer: of the source. `fallback` does not apply to a peer.
    public func verdict(
        from source: String, at peer: String? = nil, to destination: String, request: RequestFacts?,
        fallback: Intention.Action
    ) -> Answer<Verdict> {
        let rules: Answer<DestinationRules> =
            peer.map { self.rules(toward: destination, fromPeer: $0) }
            ?? self.rules(toward: destination, fallback: fallback)
        guard let request else { return rules.map { $0.explain(from: source, request: nil) } }
        let settings = self.serviceSettings(destination)
        // Proxies don't read the requests to a TCP service.
        let seen = settings.value.protocol.isHTTP ? request : nil
        var verdict: Verdict = rules.value.explain(from: source, request: seen)
        // Envoy refuses such a request before its filters, so also if no rule reads requests.
        if let seen, verdict.action == .allow, rules.value.normalization.apply(to: seen) == nil {
            (verdict.action, verdict.reason) = (.deny, .malformedRequest)
        }
        return Answer(value: verdict, index: max(rules.index, settings.index), watch: rules.watch + settings.watch)
    }
}
