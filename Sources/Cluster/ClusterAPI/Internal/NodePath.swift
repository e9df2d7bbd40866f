/// The paths at which nodes ask servers. The route table and the requests both take them from here.
/// Released nodes send and expect these texts, so they never change.
public enum NodePath {
    // `CallerQuestions`
    public static let caller: StaticString = "/v1/internal/acl/caller"
    public static let accessIndex: StaticString = "/v1/internal/acl/index"
    public static let outdatedTokens: StaticString = "/v1/internal/acl/outdated"

    // `ForwardedMeshQuestions`
    public static let meshRoots: StaticString = "/v1/internal/connect/roots"
    public static let meshSigning: StaticString = "/v1/internal/connect/sign"
    public static let gatewayCertificate: StaticString = "/v1/internal/connect/certificate"

    // Between servers, for `/v1/connect/ca/old-roots`
    public static let signedLeaves: StaticString = "/v1/internal/connect/signed"

    // The user events of all nodes, for `/v1/event/list`
    public static let events: StaticString = "/v1/internal/events"

    // `RemovalOrder`
    public static let removals: StaticString = "/v1/internal/removals"

    // `DoctorQuestions`
    public static let doctor: StaticString = "/v1/internal/doctor"

    // `NodeReport`
    public static let accessUses: StaticString = "/v1/internal/acl/uses"
    public static let heldIntentions: StaticString = "/v1/internal/connect/held"

    // `CallKeeper`
    public static let calls: StaticString = "/v1/internal/calls"

    /// No other datacenter may use these.
    public static let all: [StaticString] = [
        Self.caller, Self.accessIndex, Self.outdatedTokens, Self.meshRoots, Self.meshSigning, Self.gatewayCertificate,
        Self.events, Self.removals, Self.doctor, Self.accessUses, Self.calls, Self.heldIntentions,
        Self.signedLeaves,
    ]
}
