import AccessPolicy
import Registry
import Units

extension NodeAPI {
    /// A node with the whole state needs no room for a view.
    public func hasSpareRoom(for topic: ViewTopic) -> Bool { true }
    public func hasRoomToWatch(_ topic: ViewTopic) -> Bool { true }

    /// False if a server must answer instead. A name that the caller may not read must not push out the views of others.
    public func offersView(of topic: ViewTopic, to caller: Caller) -> Bool {
        if caller.seesCatalog { return true }
        return switch topic.local {
        case .service(let name), .meshService(let name):
            self.hasSpareRoom(for: topic) || caller.permits(.read(.service, name.description))
        case .node(let name): self.hasSpareRoom(for: topic) || caller.permits(.read(.node, name.description))
        // These are few. Keys have views only without access control.
        case .nodes, .services, .checks, .documents, .meshNames, .meshGateways, .keys, .far: true
        }
    }
}
