import Units

/// A policy that the program makes for a service, a node or a well-known client (see Consul's documentation, "Templated
/// policies"). Service and node identities are the same as the first two.
public enum AccessTemplate: String, Sendable, CaseIterable {
    case service = "builtin/service"
    case node = "builtin/node"
    case dns = "builtin/dns"
    case nomadServer = "builtin/nomad-server"
    case nomadClient = "builtin/nomad-client"
    case apiGateway = "builtin/api-gateway"

    public var name: String { self.rawValue }

    /// True if its rules contain the name of a service or node.
    public var needsName: Bool {
        switch self {
        case .service, .node, .apiGateway: true
        case .dns, .nomadServer, .nomadClient: false
        }
    }

    public var description: String {
        switch self {
        case .service: "Registers a service and its sidecar proxy, and finds other services"
        case .node: "Registers a node, and finds services"
        case .dns: "Answers DNS queries about all nodes, services and prepared queries"
        case .nomadServer: "What Nomad's servers need"
        case .nomadClient: "What Nomad's clients need"
        case .apiGateway: "What an API gateway needs"
        }
    }

    /// The template's text. `{{.Name}}` stands for the name.
    public var text: String { self.rules(for: "{{.Name}}").text }

    /// - Parameter name: of the service or node; without effect if the template needs none.
    public func rules(for name: String) -> AccessRules {
        switch self {
        case .service:
            AccessRules([
                .init(.service, name, .write), .init(.service, "\(name)-sidecar-proxy", .write),
                .all(.service, .read), .all(.node, .read),
            ])
        case .node: AccessRules([.init(.node, name, .write), .all(.service, .read)])
        case .dns: AccessRules([.all(.node, .read), .all(.service, .read), .all(.query, .read)])
        case .nomadServer:
            AccessRules([
                .init(.acl, .single, .write), .all(.agent, .read), .all(.node, .read), .all(.service, .write),
            ])
        case .nomadClient:
            AccessRules([.all(.agent, .read), .all(.node, .read), .all(.service, .write), .all(.key, .read)])
        case .apiGateway:
            AccessRules([
                .init(.mesh, .single, .read), .all(.node, .read), .all(.service, .read), .init(.service, name, .write),
            ])
        }
    }
}

extension AccessRules {
    /// The same level for everything, intentions included.
    public static func everything(_ level: AccessLevel) -> AccessRules {
        let resources = AccessResource.allCases.filter { $0 != .intention }
        return AccessRules(
            resources.flatMap { resource -> [Rule] in
                if resource.isSingle { return [Rule(resource, .single, level)] }
                return resource == .service
                    ? [.all(.service, level), .all(.intention, level)] : [.all(resource, level)]
            })
    }
}

extension AccessRules.Rule {
    fileprivate init(_ resource: AccessResource, _ name: String, _ level: AccessLevel) {
        self.init(resource, .exactly(ByteKey(name)), level)
    }

    fileprivate static func all(_ resource: AccessResource, _ level: AccessLevel) -> Self {
        .init(resource, .beginning(ByteKey([])), level)
    }
}
