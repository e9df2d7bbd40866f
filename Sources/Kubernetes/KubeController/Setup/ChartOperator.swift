import APIClient
import KubeClient
import KubeMapping
import Logging
import Synchronization
import WebServer

/// Keeps the chart's keys, the access of this Kubernetes and the number of servers as the values say.
public final class ChartOperator: Sendable {
    /// Servers that the chart does not run.
    public struct ExternalServers: Sendable {
        let ca: String
        let tokenSecret: String

        /// - Parameters:
        ///   - ca: in PEM.
        ///   - tokenSecret: the name of a Secret with an ACL token.
        public init(ca: String, tokenSecret: String) {
            self.ca = ca
            self.tokenSecret = tokenSecret
        }
    }

    /// Sidecars keep their last intentions while they can't log in. Empty servers would give them none, and stop all calls.
    private static let emptyServers = SetupFailure(
        """
        The servers have lost all records of this Kubernetes, so nothing is written until you restore a backup. To go on \
        without one, run helm upgrade, or delete the ConfigMap serai-operator.
        """)

    private let plan: AccessPlan
    private let logins: ChartAccess.Logins
    private let external: ExternalServers?
    private let revision: String
    private let pod: ObjectMeta
    private let keys: ChartKeys
    private let client: Trusting<APIClient>
    private let kube: KubeClient
    private let logger: Logger
    private let isReady = Atomic<Bool>(false)

    /// - Parameters:
    ///   - address: the URL of Serai's API.
    ///   - pod: this one. It gets the Events.
    public init(
        _ plan: AccessPlan, logins: ChartAccess.Logins, external: ExternalServers?, address: String, revision: String,
        pod: ObjectMeta, kube: KubeClient, logger: Logger
    ) {
        let keys = ChartKeys(namespace: plan.namespace, kube: kube, logger: logger)
        self.plan = plan
        self.logins = logins
        self.external = external
        self.revision = revision
        self.pod = pod
        self.keys = keys
        self.client = Trusting("the ConfigMap serai-ca", read: { try await keys.authority() }) { tls in
            APIClient(base: address) { tls }
        }
        self.kube = kube
        self.logger = logger
    }

    /// Runs until it is cancelled. The port answers 200 once all is set up, so `helm --wait` waits for that.
    public func run(port: Int) async throws {
        let status = try await WebServer(port: port, limits: WebServer.Limits(), logger: self.logger) { _ in
            let isReady: Bool = self.isReady.load(ordering: .relaxed)
            return WebServer.Response(status: isReady ? 200 : 503, text: isReady ? "ready" : "not ready: see the log")
        }
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { await self.keepAccess() }
            if self.external == nil { group.addTask { await self.keepServers() } }
            try await status.run()
        }
    }

    /// Reads the CA and the token from the API server. A mounted file would come up to 90 s later.
    private func serai() async throws -> APIClient {
        var client: APIClient = try await self.client.client()
        client.token = try await self.keys.token(in: self.external?.tokenSecret ?? ChartKeys.adminSecret)
        return client
    }

    private func keepAccess() async {
        var outage = Outage("setting up keys and access", logger: self.logger)
        var reported: String?
        var hasFailed: Bool = true
        while !Task.isCancelled {
            do {
                try await self.keys.createMissing(externalCA: self.external?.ca)
                let access = ChartAccess(
                    self.plan, logins: self.logins, kube: self.kube, serai: try await self.serai(), logger: self.logger)
                let wasSetUp: Bool = try await self.keys.revisionWithAccess() == self.revision
                if wasSetUp, try await access.isAbsent() { throw Self.emptyServers }
                try await access.reconcile(ownsServers: self.external == nil, checksTokens: hasFailed, isRepeated: true)
                try await access.writeToken(
                    self.keys.metricsToken(), policy: self.plan.metricsName, rules: AccessPlan.metricsPolicy)
                try await access.writeToken(
                    self.keys.resourcesToken(), policy: self.plan.resourcesName, rules: self.plan.resourcesPolicy)
                if !wasSetUp { try await self.keys.note(revisionWithAccess: self.revision) }
                self.isReady.store(true, ordering: .relaxed)
                (reported, hasFailed) = (nil, false)
                outage.end()
                try await Task.sleep(for: .seconds(5))
            } catch {
                hasFailed = true
                if error is SetupFailure || (error as? APIClientError)?.refusal?.isFinal == true {
                    self.isReady.store(false, ordering: .relaxed)
                    if reported != "\(error)", await self.report(error) { reported = "\(error)" }
                }
                await outage.pause(after: error)
            }
        }
    }

    /// False if the Event could not be created.
    private func report(_ failure: any Error) async -> Bool {
        do {
            try await self.kube.warn(of: self.pod, kind: "Pod", reason: "SetupFailed", message: "\(failure)")
            return true
        } catch {
            self.logger.warning("can't create the Event SetupFailed", metadata: ["reason": "\(error)"])
            return false
        }
    }

    private func keepServers() async {
        var outage = Outage("following the number of servers", logger: self.logger)
        // During an installation, the failures of `keepAccess` say all.
        for _ in 0..<100 where !self.isReady.load(ordering: .relaxed) { try? await Task.sleep(for: .milliseconds(200)) }
        while !Task.isCancelled {
            do {
                let serai: APIClient = try await self.serai()
                try await ChartServers(
                    namespace: self.plan.namespace, kube: self.kube, serai: serai, logger: self.logger
                )
                .reconcile()
                outage.end()
                try await Task.sleep(for: .seconds(2))
            } catch {
                await outage.pause(after: error)
            }
        }
    }
}
