import MeshPolicy
import Registry
import Units

/// The decision about a call, and the rule that made it.
public struct IntentionExplanation: Sendable {
    var verdict: Verdict
    /// All intentions that match both services, in order of evaluation. Only the first one counts.
    var intentions: [Intention]
    var fallback: Intention.Action
    var isAboutRequest: Bool
    var destination: String
    /// Of the source.
    var peer: String?

    public init(
        _ registry: Registry, from source: String, at peer: String? = nil, to destination: String,
        request: RequestFacts?,
        fallback: Intention.Action
    ) {
        let folded = source.asciiLowercased
        self.verdict =
            registry.verdict(from: source, at: peer, to: destination, request: request, fallback: fallback).value
        self.intentions = registry.intentions(toward: destination, fromPeer: peer).value.filter {
            $0.source == Intention.anyone || $0.source.asciiLowercased == folded
        }
        self.fallback = peer == nil ? fallback : .deny
        self.peer = peer
        self.isAboutRequest = request != nil
        self.destination = destination
    }

    /// One sentence for people.
    var text: String {
        let name = self.intentions.first.map { "the intention \($0.sourceText) => \($0.destination)" } ?? ""
        let byDefault: String =
            self.peer != nil ? "so a peer is denied" : "so the default decides: \(self.fallback.rawValue)"
        return switch self.verdict.reason {
        case .noIntention where self.peer != nil:
            "There is no intention for this source with the Peer \(self.peer ?? ""). No other admits a peer."
        case .noIntention: "No intention matches, \(byDefault)."
        case .intention: "\(name.capitalizedFirst) decides."
        case .permission(let place) where self.verdict.needsToken(at: place):
            "Permission \(place + 1) of \(name) decides. It needs a token, and this check has none."
        case .permission(let place): "Permission \(place + 1) of \(name) decides."
        case .noPermission: "No permission of \(name) matches this request, \(byDefault)."
        case .noToken: "\"\(self.destination)\" only admits requests with a token, and this check has none."
        case .unreadRequest where self.isAboutRequest:
            "The intentions of \"\(self.destination)\" depend on requests, but proxies don't read them, because its "
                + "protocol is tcp. So all are denied."
        case .unreadRequest:
            "The intentions of \"\(self.destination)\" depend on the request. Ask about one with its path."
        case .malformedRequest: "Proxies refuse such a path or header before they ask any intention."
        case .hiddenDots:
            "Some services read this path as another one, because it hides dots. No permission allows that."
        case .unreadablePermission(let place): "Permission \(place + 1) of \(name) can't be evaluated, so it denies."
        }
    }

    /// What decided, as one word.
    var kind: String {
        switch self.verdict.reason {
        case .noIntention, .noPermission: "default"
        case .intention: "intention"
        case .permission, .unreadablePermission: "permission"
        case .unreadRequest: "unread request"
        case .noToken: "token"
        case .malformedRequest, .hiddenDots: "malformed request"
        }
    }

    var permission: Int? {
        switch self.verdict.reason {
        case .permission(let place), .unreadablePermission(let place): place
        case .noIntention, .intention, .noPermission, .unreadRequest, .noToken, .malformedRequest, .hiddenDots: nil
        }
    }
}

extension Verdict {
    fileprivate func needsToken(at place: Int) -> Bool {
        guard case .permissions(let permissions)? = self.intention?.rule else { return false }
        return permissions[place].token != nil
    }
}

extension String {
    fileprivate var capitalizedFirst: String { self.prefix(1).uppercased() + self.dropFirst() }
}
