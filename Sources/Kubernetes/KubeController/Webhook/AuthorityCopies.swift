import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore
import NIOSSL

/// Keeps the cluster's CA in each namespace of the mesh. A pod can mount only the ConfigMaps of its own namespace.
struct AuthorityCopies: Sendable {
    private struct NoCertificate: Error, CustomStringConvertible {
        let file: String

        var description: String { "\(self.file) has no valid certificate. `helm upgrade` repairs serai-ca" }
    }

    let settings: Webhook.Settings
    let kube: KubeClient
    let logger: Logger

    /// Checks the copies each minute, and within five seconds of a failure or of a change of the file.
    func run() async {
        var outage = Outage("copying the ConfigMap \(InjectionSettings.caConfigMap)", logger: self.logger)
        var copied: [String: String] = [:]
        var round: Int = 0
        while !Task.isCancelled {
            if round.isMultiple(of: 12) { copied = [:] }
            round += 1
            var hasFailed: Bool = false
            for namespace: String in self.settings.injection.grants.namespaces where !Task.isCancelled {
                do {
                    let authority: String = try await self.read()
                    if copied[namespace] != authority { try await self.copy(authority, to: namespace) }
                    copied[namespace] = authority
                } catch {
                    hasFailed = true
                    outage.note(error)
                }
            }
            if !hasFailed { outage.end() }
            try? await Task.sleep(for: .seconds(5))
        }
    }

    static func isDamaged(_ pem: String) -> Bool {
        guard pem.contains("-----END CERTIFICATE-----") else { return true }
        let certificates: [NIOSSLCertificate] = (try? NIOSSLCertificate.fromPEMBytes(Array(pem.utf8))) ?? []
        return certificates.isEmpty
    }

    func read() async throws -> String {
        let text: String = try await MountedFile.read(self.settings.caFile)
        guard !Self.isDamaged(text) else { throw NoCertificate(file: self.settings.caFile) }
        return text + "\n"
    }

    /// Takes at most four seconds, because an admission waits for it.
    func copy(_ authority: String, to namespace: String) async throws {
        // The file comes from the ConfigMap of this namespace, and may be older.
        if namespace == self.settings.namespace { return }
        let collection: String = "/api/v1/namespaces/\(namespace)/configmaps"
        let path: String = "\(collection)/\(InjectionSettings.caConfigMap)"
        let old: JSONValue = try await self.kube.get(path, timeout: .seconds(2)) ?? JSONValue.null
        if old["data"][InjectionSettings.caKey].text == authority { return }
        let data: JSONValue = Manifest.setting(InjectionSettings.caKey, to: .string(authority), in: old["data"])
        do {
            if old.isNull {
                let labels = JSONValue(texts: ["app.kubernetes.io/managed-by": "serai"])
                let meta = JSONValue(["name": .string(InjectionSettings.caConfigMap), "labels": labels])
                let new = JSONValue([
                    "apiVersion": .string("v1"), "kind": .string("ConfigMap"), "metadata": meta, "data": data,
                ])
                try await self.kube.create(collection, new, timeout: .seconds(2))
            } else {
                try await self.kube.replace(path, Manifest.setting("data", to: data, in: old), timeout: .seconds(2))
                let name: String = "\(namespace)/\(InjectionSettings.caConfigMap)"
                if Self.isDamaged(old["data"][InjectionSettings.caKey].text ?? "") {
                    self.logger.warning("the ConfigMap \(name) had a damaged certificate, which was replaced")
                } else {
                    self.logger.info("the ConfigMap \(name) had another CA, which was replaced")
                }
            }
        } catch {
            // Another writer was faster, or the namespace does not exist yet.
            let status: Int? = (error as? KubeError)?.status
            if status != 409 && status != 404 { throw error }
        }
    }
}
