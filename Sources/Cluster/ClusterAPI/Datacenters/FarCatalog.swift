import Protocol
import Registry
import Units

/// Views that follow the servers of one datacenter. `NodeAPI` describes the functions.
public protocol FollowedViews: AnyObject, Sendable {
    func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView
    func readyView(of topic: ViewTopic) -> TopicView?
    func hasSpareRoom(for topic: ViewTopic) -> Bool
    func waitForChange(of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError)
}

/// The catalog of another datacenter, at a server of this one. Its topics name no datacenter. The reader checks the rights.
public protocol FarCatalog: AnyObject, Sendable {
    var views: any FollowedViews { get }

    /// A linearizable read. It fetches all rows of the topic, and fails within seconds.
    func confirmedView(of topic: ViewTopic) async throws(ClusterError) -> ReadView

    /// Asks for one of that datacenter's prepared queries or ingress gateways, by the rights that the token has there.
    func answer(_ question: PeerDNSRequest, token: String) async throws(ClusterError) -> [UInt8]
}

public protocol FarCatalogs: AnyObject, Sendable {
    /// Throws `noPath` only if it is certain that there is no such link.
    func catalog(of datacenter: String) throws(ClusterError) -> any FarCatalog

    /// For each datacenter with views, the greatest `lastContact` among them, in nanoseconds.
    var viewAges: [String: UInt64] { get }
}

extension ClusterError {
    /// There is no link to a datacenter of this name.
    public static let noPath: ClusterError = .refused(.failed, "No path to datacenter")

    /// Programs match the beginning of the text. The cause is left out, because this caller may have no permission.
    public static let unreachableDatacenter: ClusterError = .notAccepted(
        "Remote DC has no server currently reachable: serai datacenter list shows why")

    public static let tooManyViews: ClusterError = .refused(.tooMany, "this node has no room for another view")

    public var isNoPath: Bool { self == .noPath }
}
