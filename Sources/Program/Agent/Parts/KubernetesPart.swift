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
    private let namesFile: String
    private let logger: Logger
    private let task: BackgroundTask = .init()

    /// Nil on a node outside of Kubernetes.
    init?(_ node: NodeContext, agent: LocalAgent, xds: Xds, callers: any CallerDirectory) throws {
        let settings: AgentConfiguration.Kubernetes = node.configuration.kubernetes
        if settings.nodeName.isEmpty { return nil }
        self.namesFile = settings.namesFile
        self.logger = node.logger
        let kube: KubeClient
        do {
            kube = try KubeClient()
        } catch {
            throw AgentFailure("kubernetes: \(error)")
        }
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
        if self.namesFile.isEmpty { return await self.addresses.use(NameGrants()) }
        await NamesFile.follow(self.namesFile, logger: self.logger) { grants in
            await self.pods.use(grants)
            await self.addresses.use(grants)
        }
    }

    func stop(_ stage: StopStage) {
        if stage == .work { self.task.cancel() }
    }
}
