/// The services that one stream of a terminating gateway may represent, in lower case. It gets their private keys.
public struct Grant: Equatable, Sendable {
    var permitted: Set<String> = []
    var problems: Set<ProxySnapshot.Problem> = []
    /// False if some services or rights were unknown.
    var isComplete: Bool = true
}

/// Finds a `Grant`, one question about rights at a time.
///
/// A gateway represents a service of its entry if the stream's token may write that service, or if the token of the gateway's
/// registration may. Nomad registers a gateway with its own token, and gives Envoy one for the gateway's name.
public struct GrantCheck: Sendable {
    public enum Question: Sendable {
        /// Which of these services may the token of the registration write? None, if it has no token of its own.
        case writable([String])
        /// May the token of the stream act for this service?
        case stream(String)
        /// May the token of the registration? Only the reason of a refusal counts.
        case registration(String)
    }

    /// Each service needs a certificate, and an agent keeps 512.
    private static let mostRepresented: Int = 400

    /// Nil when `grant` is final.
    public private(set) var question: Question?
    public private(set) var grant: Grant
    /// The result if no server can be asked.
    private let unchanged: Grant
    private var unasked: ArraySlice<String>
    private var knowsRegistration: Bool = true

    /// - Parameter services: nil if the gateway has no config entry.
    init(_ services: [String]?, areAll: Bool, after last: Grant?) {
        self.grant = Grant(isComplete: areAll)
        self.unchanged = last ?? Grant(isComplete: false)
        self.unasked = (services ?? []).prefix(Self.mostRepresented)
        guard let services else { return }
        self.question = .writable(Array(self.unasked))
        if services.count > Self.mostRepresented {
            self.grant.problems.insert(
                .init(
                    summary: "a terminating gateway leads to too many services: it serves only the first of them",
                    reason: "the limit is \(Self.mostRepresented). Divide the services among several gateways"))
        }
    }

    /// - Parameter result: the permitted services among those of the question.
    public mutating func answer(_ result: Result<Set<String>, XdsError>) {
        guard let question = self.question.take() else { return }
        switch (question, result) {
        case (.writable, .success(let services)), (.stream, .success(let services)):
            self.grant.permitted.formUnion(services)
        // The stream's token may be enough.
        case (.writable, .failure): self.knowsRegistration = false
        case (.stream(let service), .failure(.denied(let text))) where self.knowsRegistration:
            let advice = "Give this permission to Envoy's token, or to the token that registers the gateway"
            self.grant.problems.insert(Self.refusal(of: service, "\(text). \(advice)"))
        case (.stream, .failure): return self.grant = self.unchanged
        case (.registration, .failure(.denied("ACL not found"))): return self.blameEndedToken()
        case (.registration, _): return
        }
        self.unasked = self.unasked.drop(while: self.grant.permitted.contains)
        self.question =
            self.unasked.popFirst().map(Question.stream)
            ?? self.grant.problems.map(\.service).filter { !$0.isEmpty }.min().map(Question.registration)
    }

    /// The token of the registration has ended. That is the reason for the services that the gateway has lost.
    private mutating func blameEndedToken() {
        let reason =
            "the token that registered the gateway was deleted or has expired, and Envoy's token lacks service:write "
            + "on the service. Register the gateway again with a token that has this permission"
        self.grant.problems = Set(
            self.grant.problems.map { $0.service.isEmpty ? $0 : Self.refusal(of: $0.service, reason) })
    }

    private static func refusal(of service: String, _ reason: String) -> ProxySnapshot.Problem {
        .init(
            summary: "a terminating gateway may not represent a service, so callers can't reach the service through it",
            service: service, reason: reason)
    }
}
