import Certificates
import Leases
import Synchronization

extension Server: AgentPorts {
    var agentService: AgentService<Server> { AgentService(self) }

    public var clusterID: String { self.presentAuthority.withLock { $0.clusterID } }
    public var guardsViews: Bool { self.settings.hasAccessControl }

    public func withLeases<Value: Sendable>(_ body: (inout AgentLeases) -> Value) -> Value {
        self.agents.withLock { body(&$0) }
    }
}
