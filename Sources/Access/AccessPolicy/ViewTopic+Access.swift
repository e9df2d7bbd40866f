import MeshPolicy
import Registry

extension ViewTopic {
    /// False for rows that not every client agent may see. An agent forwards the requests for them, and a server answers by
    /// the rights of their tokens.
    public var isOpenToAgents: Bool {
        switch self {
        case .service, .node, .nodes, .services, .checks, .meshNames, .meshService, .meshGateways: true
        case .keys: false
        case .far(let topic, _): topic.crossesLinks
        case .documents where self == .preparedQueries: true
        case .documents(let kinds):
            kinds.allSatisfy {
                $0 == VirtualAddress.kind || $0 == Registry.peeringKind || ConfigEntry.Kind(rawValue: $0) != nil
            }
        }
    }
}
