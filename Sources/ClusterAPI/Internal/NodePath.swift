/// The paths at which nodes ask servers. The route table and the requests in this folder both take them from here.
/// Released nodes send and expect these texts, so they never change.
public enum NodePath {
    // `CallerQuestions`
    public static let caller = "/v1/internal/acl/caller"
    public static let accessIndex = "/v1/internal/acl/index"
    public static let outdatedTokens = "/v1/internal/acl/outdated"

    // `MeshQuestions`
    public static let meshRoots = "/v1/internal/connect/roots"
    public static let meshSigning = "/v1/internal/connect/sign"
    public static let gatewayCertificate = "/v1/internal/connect/certificate"

    // `NodeReport`
    public static let accessUses = "/v1/internal/acl/uses"
    public static let traffic = "/v1/internal/traffic"
}
