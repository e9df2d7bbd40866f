import ClusterAPI
import PreparedQueries
import Registry

/// Follows the services to which prepared queries fail over. So each server has their last instances when a link breaks, whether
/// it was asked before or not. Templates name no service in advance.
struct FailoverTargets {
    private var index: UInt64?
    private var services: [PreparedQuery.Service] = []
    private var turn: Int = 0

    /// Half of a server's views stay free for clients.
    private static let servicesMax: Int = 4096
    /// At one call a second, each view is used long before it would be dropped.
    private static let servicesPerCall: Int = 64

    mutating func follow(at links: DatacenterLinks) {
        guard let registry = links.ports.currentView?.registry else { return }
        if exchange(&self.index, with: registry.documentIndex(PreparedQuery.kind)) != self.index {
            let all: [PreparedQuery.Service] = registry.preparedQueries().value.filter { !$0.isTemplate }.map(\.service)
            self.services = Array(all.filter { $0.failover != PreparedQuery.Failover() }.prefix(Self.servicesMax))
        }
        let linked: [String] = links.names
        for _ in 0..<min(self.services.count, Self.servicesPerCall) {
            self.turn = (self.turn + 1) % self.services.count
            let service: PreparedQuery.Service = self.services[self.turn]
            let topic: ViewTopic = service.connect ? .meshService(named: service.name) : .service(named: service.name)
            for name in service.failover.order(among: linked) {
                _ = links.known?.contacts[name]?.views.readyView(of: topic)
            }
        }
    }
}
