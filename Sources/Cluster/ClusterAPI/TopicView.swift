import Registry
import Units

/// A state that contains at least the rows of one topic.
public struct TopicView: Sendable {
    /// On a client agent, `lastContact` is the time since a server last confirmed the rows, plus the age of that server's
    /// own state.
    public var view: ReadView
    /// True if the state was already here, so that no server had to be asked.
    public var wasThere: Bool
    /// The time since a client agent's server last confirmed these rows. Zero on a server. It grows while no server can
    /// be reached, but not while the servers have no leader.
    public var unconfirmed: Nanoseconds
    /// These rows, and the rights of tokens, reach a client agent on different ways. The rows are from after the change of rights
    /// with the first index, and were still the newest at the second one.
    public var validity: (rightsChange: UInt64, through: UInt64) = (0, .max)

    public init(view: ReadView, wasThere: Bool, unconfirmed: Nanoseconds = .zero) {
        self.view = view
        self.wasThere = wasThere
        self.unconfirmed = unconfirmed
    }
}

extension ViewTopic {
    /// The topic's name for people.
    public var text: String {
        switch self {
        case .service(let name): "the instances of \(String(decoding: name.bytes.prefix(256), as: UTF8.self))"
        case .node(let name): "the node \(String(decoding: name.bytes.prefix(256), as: UTF8.self))"
        case .nodes: "the list of nodes"
        case .services: "the list of all instances"
        case .checks: "the list of checks"
        case .keys: "a list of keys"
        case .documents(let kinds): kinds.count == 1 ? "the \(kinds[0]) entries" : "the config entries of the mesh"
        case .far(let topic, let datacenter): "\(topic.text) in \(datacenter.prefix(256))"
        case .meshGateways: "the mesh gateways"
        case .meshNames: "the names of the services in the mesh"
        case .meshService(let name): "the proxies of \(String(decoding: name.bytes.prefix(256), as: UTF8.self))"
        }
    }
}
