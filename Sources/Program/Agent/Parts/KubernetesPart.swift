import AgentConfig
import ClusterAPI
import KubeClient
import KubeMapping
import KubeNode
import LocalAgent
import Logging
import Xds

/// Follows the pods of this node and the addresses of Services. It starts before proxies can connect.
struct KubernetesPart: NodePart {
    private let pods: PodWatcher
    private let addresses: ClusterAddressWatcher
    private let settings: AgentConfiguration.Kubernetes
    private let kube: KubeClient
    private let logger: Logger
    private let task: BackgroundTask = .init()

    /// Nil on a node outside of Kubernetes.
    init?(_ node: NodeContext, agent: LocalAgent, xds: Xds, callers: any CallerDirectory) throws {
        let settings: AgentConfiguration.Kubernetes = node.configuration.kubernetes
        if settings.nodeName.isEmpty { return nil }
        guard settings.namesConfigMap.isEmpty || settings.namesConfigMap.split(separator: "/").count == 2 else {
            throw AgentFailure("kubernetes.names_config_map must be NAMESPACE/NAME")
        }
        self.settings = settings
        self.logger = node.logger
        let kube: KubeClient
        do {
            kube = try KubeClient()
        } catch {
            throw AgentFailure("kubernetes: \(error)")
        }
        self.kube = kube
        self.pods = PodWatcher(nodeName: settings.nodeName, kube: kube, agent: agent, logger: node.logger) { token in
            do throws(CallerFailure) {
                _ = try await callers.findSoon(token)
            } catch {
                if case .refused = error { return true }
            }
            return false
        }
        self.addresses = ClusterAddressWatcher(
            nodeName: settings.nodeName, kube: kube, dataDirectory: node.configuration.dataDirectory,
            logger: node.logger, publish: { await xds.setExtraAddresses($0) })
    }

    func start() async {
        await self.addresses.prepare()
        self.task.start {
            async let pods: Void = self.pods.run()
            async let names: Void = self.followNames()
            await self.addresses.run()
            _ = await (pods, names)
        }
    }

    private func followNames() async {
        let use: @Sendable (NameGrants) async -> Void = { grants in
            await self.pods.use(grants)
            await self.addresses.use(grants)
        }
        if !self.settings.namesConfigMap.isEmpty {
            await NamesConfigMap.follow(self.settings.namesConfigMap, kube: self.kube, logger: self.logger, report: use)
        } else if !self.settings.namesFile.isEmpty {
            await NamesFile.follow(self.settings.namesFile, logger: self.logger, report: use)
        } else {
            await self.addresses.use(NameGrants())
        }
    }

    func stop(_ stage: StopStage) {
        if stage == .work { self.task.cancel() }
    }
}
