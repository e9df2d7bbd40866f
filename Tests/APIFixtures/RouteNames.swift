import ACLRoutes
import AccessPolicy
import AllRoutes
import HTTPAPI
import Units

extension HTTPAPI {
    public static let allRoutes = RouteTable.complete(agent: FakeAgent(), snapshot: FakeSnapshot()).all
    /// The methods and patterns of all routes.
    public static let routeNames = Set(allRoutes.map(\.name))
    /// Those that only give a reason for having no function.
    public static let refusedRouteNames = Set(ACLRoutes.removed.map(\.name))

    /// The routes that need one right before their handlers run: the name, a path for it, and the right.
    public static func guardedRoutes(name: String, node: String) -> [(
        method: String, path: String, need: AccessQuestion
    )] {
        self.allRoutes.compactMap { route in
            let path = route.pattern.description.replacing("*", with: name)
            let need: AccessQuestion
            switch route.needs {
            case .free, .byContent, .agents: return nil
            case .single(let action, let resource): need = .init(action, resource, .single)
            case .named(let action, let resource): need = .init(action, resource, .named(ByteKey(name)))
            case .here(let action, let resource): need = .init(action, resource, .named(ByteKey(node)))
            }
            return (route.method.name, path, need)
        }
    }
}
