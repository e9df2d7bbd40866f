import JSON
import KubeClient
import KubeMapping
import KubeResources
import Logging
import NIOCore
import Units
import WebServer

/// Gives annotated pods their sidecar, and checks custom resources. It needs no server of Serai.
public struct Webhook: Sendable {
    public struct Settings: Sendable {
        public var namespace: String
        public var port: Int
        public var caFile: String
        /// At least a minute.
        public var certificateLifetime: Nanoseconds
        public var injection: InjectionSettings

        public init(
            namespace: String, port: Int, caFile: String, certificateLifetime: Nanoseconds, injection: InjectionSettings
        ) {
            self.namespace = namespace
            self.port = port
            self.caFile = caFile
            self.certificateLifetime = certificateLifetime
            self.injection = injection
        }
    }

    private let settings: Settings
    private let trust: WebhookTrust
    private let copies: AuthorityCopies
    private let missed: MissedPods
    private let kube: KubeClient
    private let logger: Logger

    public init(_ settings: Settings, kube: KubeClient, logger: Logger) {
        let lifetime = Int64(settings.certificateLifetime.rawValue / 1_000_000_000)
        self.settings = settings
        self.trust = WebhookTrust(namespace: settings.namespace, lifetime: lifetime, kube: kube, logger: logger)
        self.copies = AuthorityCopies(settings: settings, kube: kube, logger: logger)
        self.missed = MissedPods(kube: kube, logger: logger)
        self.kube = kube
        self.logger = logger
    }

    /// Serves until the task is cancelled, and then answers the open requests. Throws if it can't listen.
    public func run() async throws {
        var limits = WebServer.Limits()
        // The API server takes requests of 3 MiB.
        limits.bodyBytes = 4 << 20
        limits.answerTime = .seconds(10)
        let server = try await WebServer(
            port: self.settings.port, tls: { self.trust.context() }, limits: limits, logger: self.logger,
            handler: { await self.respond(to: $0) })
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { await self.trust.run() }
            group.addTask { await self.copies.run() }
            group.addTask { await self.reportMissedPods() }
            try await server.run()
        }
    }

    private func reportMissedPods() async {
        // More pods may start without a sidecar until the API server knows the webhook.
        while !self.trust.isReady, !Task.isCancelled { try? await Task.sleep(for: .seconds(1)) }
        await self.missed.run()
    }

    private func respond(to request: WebServer.Request) async -> WebServer.Response {
        switch (request.method, request.path) {
        case ("POST", "/inject"): return await self.admit(request.body)
        case ("POST", "/check"):
            let permissions = ResourcePermissions(
                grants: self.settings.injection.grants, releaseNamespace: self.settings.namespace)
            return permissions.review(request.body).map { WebServer.Response(json: $0.encoded()) }
                ?? WebServer.Response(status: 400, text: "the body must be an AdmissionReview")
        case ("GET", "/ready"):
            if self.trust.isReady { return WebServer.Response(status: 200, text: "ready") }
            return WebServer.Response(status: 503, text: "the API server does not trust the webhook's certificate yet")
        default:
            return WebServer.Response(status: 404, text: "the webhook has POST /inject, POST /check and GET /ready")
        }
    }

    private func admit(_ body: [UInt8]) async -> WebServer.Response {
        guard var review = PodReview(body, settings: self.settings.injection) else {
            return WebServer.Response(status: 400, text: "the body must be an AdmissionReview")
        }
        if case .injected = review.verdict, review.hasLimits {
            do {
                var injection: InjectionSettings = self.settings.injection
                injection.demandedLimits = try await self.demandedLimits(in: review.namespace)
                if !injection.demandedLimits.isEmpty { review = PodReview(body, settings: injection) ?? review }
            } catch {
                review.warnings.insert("the sidecar may lack the limits that a quota demands: \(error)", at: 0)
            }
        }
        if case .injected = review.verdict, !review.isDryRun {
            do {
                let authority: String = try await self.copies.read()
                try await self.copies.copy(authority, to: review.namespace)
            } catch {
                // The kubelet waits for the ConfigMap, and `AuthorityCopies.run` tries again.
                review.warnings.insert(
                    "the pod may wait for the ConfigMap \(InjectionSettings.caConfigMap): \(error)", at: 0)
            }
        }
        return WebServer.Response(json: review.answer.encoded())
    }

    /// Takes at most four seconds, because an admission waits for it.
    private func demandedLimits(in namespace: String) async throws -> Set<String> {
        let base: String = "/api/v1/namespaces/\(PercentEncoding.of(namespace))"
        let quotas: JSONValue = try await self.kube.get(base + "/resourcequotas", timeout: .seconds(2)) ?? .null
        if quotas["items"].elements.isEmpty { return [] }
        let ranges: JSONValue = try await self.kube.get(base + "/limitranges", timeout: .seconds(2)) ?? .null
        return PodReview.demandedLimits(quotas: quotas, ranges: ranges)
    }
}
