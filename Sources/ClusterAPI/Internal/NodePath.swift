/// The paths at which nodes ask servers. The route table and the requests in this folder both take them from here.
/// Released nodes send and expect these texts, so they never change.
public enum NodePath {
    // `CallerQuestions`
    public static let caller: StaticString = "/v1/internal/acl/caller"
    public static let accessIndex: StaticString = "/v1/internal/acl/index"
    public static let outdatedTokens: StaticString = "/v1/internal/acl/outdated"

    // `MeshQuestions`
    public static let meshRoots: StaticString = "/v1/internal/connect/roots"
    public static let meshSigning: StaticString = "/v1/internal/connect/sign"
    public static let gatewayCertificate: StaticString = "/v1/internal/connect/certificate"

    // `NodeReport`
    public static let accessUses: StaticString = "/v1/internal/acl/uses"
    public static let traffic: StaticString = "/v1/internal/traffic"
}
