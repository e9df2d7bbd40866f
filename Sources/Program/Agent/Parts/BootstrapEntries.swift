import AgentConfig
import ClusterAPI
import HTTPAPI
import Logging
import MeshPolicy
import MeshRoutes
import Protocol
import Registry
import Synchronization
import Threads
import Units

/// Creates the config entries of the setting `config_entries.bootstrap`, unless an entry with the same kind and name
/// exists. Several servers may have the same setting; the first one creates the entries.
struct BootstrapEntries: Sendable {
    private let documents: DocumentStore
    private let secrets: TokenSecrets
    private let logger: Logger

    init(server: any ServerAPI, logger: Logger) {
        self.documents = DocumentStore(server)
        self.secrets = server.tokenSecrets
        self.logger = logger
    }

    /// Retries until the entry is accepted. It is refused while there is no leader, or while servers of an older
    /// version are in the cluster.
    func write(_ entry: ConfigEntry) async {
        var failures: Int = 0
        while !Task.isCancelled {
            do throws(ClusterError) {
                if try await self.make(entry) {
                    self.logger.info(
                        "created a configuration entry",
                        metadata: ["kind": "\(entry.kind.rawValue)", "name": "\(entry.name)"])
                }
                return
            } catch {
                // No warning for the first attempts, because they usually happen before a leader is elected.
                failures += 1
                if failures > 5 { self.warn(entry, error) }
            }
            try? await Backoff(from: .milliseconds(250), to: .seconds(48)).sleep(after: failures)
        }
    }

    /// - Returns: false if there is one already.
    private func make(_ entry: ConfigEntry) async throws(ClusterError) -> Bool {
        var stored = entry
        var fault: String?
        if entry.kind == .inlineCertificate, !entry.privateKey.isEmpty {
            do throws(APIError) { try GatewayCertificates.check(entry) } catch { fault = error.text }
            let sealed = try self.secrets.sealKey(entry.privateKey, ofCertificate: entry.documentName)
            stored = entry.with(privateKey: sealed)
        }
        let document = stored.document
        var (isThere, isReadable) = (false, false)
        let outcome = try await self.documents.change(entry.kind.rawValue, entry.documentName) {
            existing, registry throws(ClusterError) in
            isThere = existing != nil
            if let existing, entry.kind == .inlineCertificate {
                isReadable = ConfigEntry(existing)?.privateKey.contains("-----BEGIN") == true
            }
            if isThere { return .keep }
            if let primary = registry.primaryDatacenter, document.isShared {
                self.logger.warning(
                    "config_entries.bootstrap has no effect in a secondary datacenter: write the entry with serai config write",
                    metadata: ["kind": "\(entry.kind.rawValue)", "name": "\(entry.name)", "primary": "\(primary)"])
                isThere = true
                return .keep
            }
            if let fault { throw .refused(.failed, fault) }
            if let conflict = registry.conflict(writing: entry) { throw .refused(.failed, conflict) }
            return .put(document)
        }
        if isReadable {
            self.logger.warning(
                "an earlier version has stored the key of this certificate readable, and no gateway can use it; write the entry with a new key",
                metadata: ["name": "\(entry.name)"])
        }
        switch outcome {
        case .done: return !isThere
        case .outdated: throw .refused(.unavailable, "other requests change it at the same time")
        case .refused(let failure): throw .refused(.failed, failure.text)
        }
    }

    private func warn(_ entry: ConfigEntry, _ error: ClusterError) {
        let reason = if case .refused(_, let text) = error { text } else { "\(error)" }
        self.logger.warning(
            "could not create a configuration entry yet",
            metadata: ["kind": "\(entry.kind.rawValue)", "name": "\(entry.name)", "reason": "\(reason)"])
    }
}

/// Runs `BootstrapEntries` at the start, and for the entries that a reload adds. So a reload brings back none that a user has deleted.
final class BootstrapPart: NodePart {
    private let writer: BootstrapEntries
    private let first: [ConfigEntry]
    /// The kinds and names of the entries that this process has created or found.
    private let done: Mutex<Set<[String]>> = Mutex([])
    private let task = BackgroundTask()

    init(writer: BootstrapEntries, entries: [ConfigEntry]) { (self.writer, self.first) = (writer, entries) }

    func start() { self.write(self.first) }

    func prepareReload(to new: AgentConfiguration) -> ReloadStep? { { self.write(new.configEntries) } }

    func stop(_ stage: StopStage) { if stage == .work { self.task.cancel() } }

    private func write(_ entries: [ConfigEntry]) {
        self.task.cancel()
        self.task.start {
            // A permissive entry waits for the consent of the `mesh` entry.
            for entry in entries.filter({ $0.kind == .mesh }) + entries.filter({ $0.kind != .mesh }) {
                let key: [String] = [entry.kind.rawValue, entry.documentName]
                if !self.done.withLock({ $0.contains(key) }) { await self.writer.write(entry) }
                if Task.isCancelled { return }
                self.done.withLock { _ = $0.insert(key) }
            }
        }
    }
}
