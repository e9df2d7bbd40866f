import Agent
import ArgumentParser
import FoundationEssentials
import KubeClient
import KubeController
import KubeMapping
import KubeResources
import Logging
import Terminal
import Units

struct ControllerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "controller", abstract: "Syncs Services and custom resources, and injects sidecars")

    enum Sync: String, CaseIterable, ExpressibleByArgument {
        case all, annotated, off
    }

    enum Mesh: String, CaseIterable, ExpressibleByArgument {
        case transparent, explicit, off
    }

    @Option(name: .customLong("cluster-name"), help: .init("The name of this Kubernetes.", valueName: "name"))
    var clusterName: String = "kubernetes"
    @Option(name: .customLong("release-namespace"), help: .init("The chart's namespace.", valueName: "name"))
    var namespace: String
    @Option(name: .customLong("names"), help: .init("The service names of each namespace.", valueName: "json"))
    var names: String = "{}"
    @Option(name: .customLong("agent"), help: .init("An agent with HTTPS on port 8501.", valueName: "host"))
    var agent: String
    @Option(name: .customLong("ca-file"), help: .init("The CA of the agents.", valueName: "file"))
    var caFile: String
    @Option(name: .customLong("account-token-file"), help: .init("The JWT for the login.", valueName: "file"))
    var tokenFile: String
    @Option(name: .customLong("sync"), help: .init("Which Services to sync.", valueName: "services"))
    var sync: Sync = .off
    @Option(name: .customLong("node-ttl"), help: .init("How long services outlast the sync.", valueName: "duration"))
    var nodeTTL: String = "5m"
    @Option(name: .customLong("mesh"), help: .init("The default mode of sidecars.", valueName: "mode"))
    var mesh: Mesh = .off
    @Option(name: .customLong("resources"), help: .init("Whether to sync custom resources.", valueName: "bool"))
    var hasResources: Bool = false
    @Option(name: .customLong("datacenter"), help: .init("With -resources: that of the agents.", valueName: "name"))
    var datacenter: String = "dc1"
    @Option(name: .customLong("image"), help: .init("Serai's image, for meshed pods.", valueName: "image"))
    var image: String = ""
    @Option(name: .customLong("envoy-image"), help: .init("Envoy's image.", valueName: "image"))
    var envoyImage: String = ""
    @Option(name: .customLong("image-pull-policy"), help: .init("For both images.", valueName: "policy"))
    var pullPolicy: String = "IfNotPresent"
    @Option(name: .customLong("image-pull-secret"), help: .init("For meshed pods. Repeatable.", valueName: "name"))
    var pullSecrets: [String] = []
    @Option(name: .customLong("certificate-lifetime"), help: .init("For the webhook.", valueName: "duration"))
    var lifetime: String = "24h"
    @Option(name: .customLong("port"), help: .init("The webhook's port.", valueName: "port"))
    var port: UInt16 = 8443

    func run() async throws {
        guard self.sync != .off || self.mesh != .off else { throw CommandFailure("Set -sync, -mesh or both") }
        let logger: Logger = LogText.logger(label: "controller")
        let grants = try NameGrants(json: self.names)
        let kube = try KubeClient()
        let pod: String = ProcessInfo.processInfo.environment["HOSTNAME"] ?? UUID().uuidString
        let login = AccountLogin(
            agent: self.agent, caFile: self.caFile,
            method: AccessPlan.syncMethod(of: self.clusterName), tokenFile: self.tokenFile,
            meta: ["pod": "\(self.namespace)/\(pod)"], logger: logger)
        let settings = CatalogSync.Settings(
            clusterName: self.clusterName, namespace: self.namespace, identity: pod, grants: grants,
            syncsByDefault: self.sync == .all, nodeTTL: try Self.duration(self.nodeTTL, "node-ttl", "1s", "24h"))
        let planner = ResourcePlanner(
            permissions: ResourcePermissions(grants: grants, releaseNamespace: self.namespace),
            datacenter: self.datacenter, clusterName: self.clusterName)
        let access = ResourceAccess(
            agent: self.agent, caFile: self.caFile, namespace: self.namespace, kube: kube, logger: logger)
        let resources: ResourceSync? =
            self.hasResources
            ? ResourceSync(planner, namespace: self.namespace, identity: pod, kube: kube, serai: access, logger: logger)
            : nil
        let sync: CatalogSync? =
            self.sync == .off
            ? nil : CatalogSync(settings, resources: resources, kube: kube, serai: login, logger: logger)
        let webhook: Webhook? = self.mesh == .off ? nil : Webhook(try self.webhook(grants), kube: kube, logger: logger)
        let running: Task<Void, any Error> = Task {
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { await sync?.run() }
                group.addTask { await resources?.run() }
                group.addTask { try await webhook?.run() }
            }
        }
        let signals = Signals { _ in running.cancel() }
        defer { withExtendedLifetime(signals) {} }
        let result: Result<Void, any Error> = await running.result
        await login.logOut()
        if !running.isCancelled { try result.get() }
    }

    private func webhook(_ grants: NameGrants) throws -> Webhook.Settings {
        guard !self.image.isEmpty, !self.envoyImage.isEmpty else {
            throw CommandFailure("-mesh needs -image and -envoy-image")
        }
        return Webhook.Settings(
            namespace: self.namespace, port: Int(self.port), caFile: self.caFile,
            certificateLifetime: try Self.duration(self.lifetime, "certificate-lifetime", "1m", "8760h"),
            injection: InjectionSettings(
                image: self.image, envoyImage: self.envoyImage, pullPolicy: self.pullPolicy, agent: self.agent,
                authMethod: self.clusterName, grants: grants, isTransparent: self.mesh == .transparent,
                pullSecrets: self.pullSecrets))
    }

    private static func duration(_ text: String, _ flag: String, _ least: String, _ most: String) throws -> Nanoseconds
    {
        let times: [Nanoseconds] = [least, text, most].compactMap { GoDuration.parse($0) }
        guard times.count == 3, times == times.sorted() else {
            throw CommandFailure("-\(flag) must be a duration from \(least) to \(most)")
        }
        return times[1]
    }
}
