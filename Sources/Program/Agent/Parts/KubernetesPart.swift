import AgentConfig
import KubeClient
import KubeMapping
import KubeNode
import LocalAgent
import Xds

/// Follows the pods of this node and the cluster IPs of Services. It starts before proxies can connect.
struct KubernetesPart: NodePart {
    private let pods: PodWatcher
    private let addresses: ClusterAddressWatcher
    private let task: BackgroundTask = .init()

    /// Nil on a node outside of Kubernetes.
    init?(_ node: NodeContext, agent: LocalAgent, xds: Xds) throws {
        let settings: AgentConfiguration.Kubernetes = node.configuration.kubernetes
        if settings.nodeName.isEmpty { return nil }
        let grants: NameGrants
        let kube: KubeClient
        do {
            grants = try NameGrants(json: settings.names.isEmpty ? "{}" : settings.names)
            kube = try KubeClient()
        } catch {
            throw AgentFailure("kubernetes: \(error)")
        }
        self.pods = PodWatcher(nodeName: settings.nodeName, kube: kube, agent: agent, logger: node.logger)
        self.addresses = ClusterAddressWatcher(
            grants: grants, kube: kube, dataDirectory: node.configuration.dataDirectory, logger: node.logger
        ) { addresses in
            var services: [MeshInstance.Place: String] = [:]
            for one in addresses { services[MeshInstance.Place(address: one.address, port: one.port)] = one.service }
            await xds.setExtraAddresses(services)
        }
    }

    func start() async {
        await self.addresses.restore()
        self.task.start {
            async let pods: Void = self.pods.run()
            await self.addresses.run()
            await pods
        }
    }

    func stop(_ stage: StopStage) {
        if stage == .work { self.task.cancel() }
    }
}
