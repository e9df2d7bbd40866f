import Cryptography
import FoundationEssentials
import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore
import NIOSSL
import Synchronization
import Units

/// Keeps the Secret and `caBundle` as `WebhookCertificates` wants them. Each replica does, and the first write wins.
final class WebhookTrust: Sendable {
    private static let configurations: String = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
    private static let configuration: String = "serai"
    private static let secret: String = "serai-webhook"
    private static let key: String = "certificates.pem"

    private struct Configuration: KubeObject {
        let meta: ObjectMeta

        init(_ json: JSONValue) { self.meta = ObjectMeta(of: json) }
    }

    private struct Missing: Error, CustomStringConvertible {
        let object: String

        var description: String { "\(self.object) does not exist. `helm upgrade` creates it again." }
    }

    private let namespace: String
    private let interval: Duration
    private let kube: KubeClient
    private let logger: Logger
    private let state: Mutex<WebhookCertificates>
    /// The context of the certificate that was served last, by its DER.
    private let contexts = Mutex<[[UInt8]: NIOSSLContext]>([:])

    /// - Parameter lifetime: in seconds.
    init(namespace: String, lifetime: Int64, kube: KubeClient, logger: Logger) {
        self.namespace = namespace
        self.interval = .seconds(min(max(lifetime / 20, 1), 30))
        self.kube = kube
        self.logger = logger
        self.state = Mutex(WebhookCertificates(host: "serai-controller.\(namespace).svc", lifetime: lifetime))
    }

    private static var now: Int64 { Int64(Date().timeIntervalSince1970) }

    private var certificates: WebhookCertificates { self.state.withLock { $0 } }

    var isReady: Bool { self.certificates.isReady(now: Self.now) }

    func context() -> NIOSSLContext? {
        guard let served: WebhookCertificate = self.certificates.served(now: Self.now) else { return nil }
        let der: [UInt8] = served.certificate.der
        if let known: NIOSSLContext = self.contexts.withLock({ $0[der] }) { return known }
        do {
            let certificate = try NIOSSLCertificate(bytes: der, format: .der)
            let key = try NIOSSLPrivateKey(bytes: Array(served.key.pem.utf8), format: .pem)
            var tls: TLSConfiguration = .makeServerConfiguration(
                certificateChain: [.certificate(certificate)], privateKey: .privateKey(key))
            tls.minimumTLSVersion = .tlsv12
            tls.shutdownTimeout = .seconds(1)
            tls.trustRoots = .certificates([])
            let context = try NIOSSLContext(configuration: tls)
            self.contexts.withLock { $0 = [der: context] }
            return context
        } catch {
            self.logger.error("the webhook's certificate can't be used", metadata: ["reason": "\(error)"])
            return nil
        }
    }

    /// The Secret needs no watch, because each new certificate also changes the configuration.
    func run() async {
        let (wakeups, wake) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        await withDiscardingTaskGroup { group in
            group.addTask {
                await self.kube.follow(
                    Configuration.self, at: Self.configurations, fields: "metadata.name=\(Self.configuration)",
                    logger: self.logger
                ) { (_: KubeChange<Configuration>) async -> Void in _ = wake.yield() }
            }
            group.addTask {
                while !Task.isCancelled {
                    wake.yield()
                    try? await Task.sleep(for: self.interval)
                }
            }
            var outage = Outage("keeping the webhook's certificate", logger: self.logger)
            for await _ in wakeups {
                if Task.isCancelled { break }
                do {
                    try await self.reconcile()
                    outage.end()
                } catch {
                    if (error as? KubeError)?.status != 409 { await outage.pause(after: error) }
                    wake.yield()
                }
                // This bounds the writes if another program keeps undoing them.
                try? await Task.sleep(for: .milliseconds(200))
            }
        }
    }

    private func reconcile() async throws {
        let path: String = "\(Self.configurations)/\(Self.configuration)"
        let configuration: JSONValue? = try await self.kube.get(path)
        var webhooks: [JSONValue] = configuration?["webhooks"].elements ?? []
        do {
            let secret: Secret = try await self.renewSecret()
            self.state.withLock { $0.note(secret: secret, now: Self.now) }
            guard let configuration else {
                throw Missing(object: "the MutatingWebhookConfiguration \(Self.configuration)")
            }
            let repaired: [JSONValue] = webhooks.map { self.repaired($0) }
            if repaired != webhooks {
                try await self.kube.replace(path, Manifest.setting("webhooks", to: .array(repaired), in: configuration))
                let old: [String] = webhooks.map { Self.decoded($0["clientConfig"]["caBundle"]) }
                if old.contains(where: { !$0.isEmpty && WebhookCertificates.certificates(in: $0).isEmpty }) {
                    self.logger.warning("the webhook had a damaged caBundle, which was replaced")
                }
                webhooks = repaired
            }
        } catch {
            // A conflict means that what was read is outdated.
            if (error as? KubeError)?.status != 409 { self.note(webhooks) }
            throw error
        }
        self.note(webhooks)
    }

    private func renewSecret() async throws -> Secret {
        let path: String = "/api/v1/namespaces/\(self.namespace)/secrets/\(Self.secret)"
        guard let object: JSONValue = try await self.kube.get(path) else {
            throw Missing(object: "the Secret \(Self.secret)")
        }
        let old = Secret(Self.decoded(object["data"][Self.key]))
        let new: Secret = try self.certificates.renewed(old, now: Self.now)
        if new == old { return old }
        let data: JSONValue = Manifest.setting(
            Self.key, to: .string(Base64.encode(new.exposed.utf8)), in: object["data"])
        try await self.kube.replace(path, Manifest.setting("data", to: data, in: object))
        if WebhookCertificates.isDamaged(old) {
            self.logger.warning("the Secret \(Self.secret) had a damaged certificate or key, which was replaced")
        }
        self.logger.info("the webhook has a new certificate")
        return new
    }

    private func repaired(_ webhook: JSONValue) -> JSONValue {
        let client: JSONValue = webhook["clientConfig"]
        let bundle: String = self.certificates.repaired(Self.decoded(client["caBundle"]), now: Self.now)
        let changed: JSONValue = Manifest.setting("caBundle", to: .string(Base64.encode(bundle.utf8)), in: client)
        return Manifest.setting("clientConfig", to: changed, in: webhook)
    }

    private func note(_ webhooks: [JSONValue]) {
        let bundles: [String] = webhooks.map { Self.decoded($0["clientConfig"]["caBundle"]) }
        self.state.withLock { $0.note(bundles: bundles, now: Self.now) }
    }

    private static func decoded(_ value: JSONValue) -> String {
        let bytes: [UInt8] = (try? Base64.decode(value.text ?? "")) ?? []
        return String(decoding: bytes, as: UTF8.self)
    }
}
