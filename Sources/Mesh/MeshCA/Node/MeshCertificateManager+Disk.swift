import Certificates
import Logging
import MeshPolicy
import Units

/// Keeps a manager's certificates across restarts. They include private keys, so the implementation must encrypt them.
public protocol MeshStore: Sendable {
    /// Nil if nothing was saved yet.
    func load() async throws -> [UInt8]?
    /// Replaces everything that was saved.
    func save(_ bytes: [UInt8]) async throws
}

/// A leaf certificate with the data for its renewal.
struct CachedLeaf: Codable, Sendable {
    var leaf: MeshLeaf
    /// The root that signed the leaf, directly or through an intermediate.
    var rootID: String
    /// The number of seconds from issue to expiry.
    var life: Int64
    var renewAt: UnixSeconds

    /// True if the leaf has begun, and more than this share of its life is left.
    func isValid(at time: UnixSeconds, leaving share: Double = 0) -> Bool {
        self.leaf.notBefore <= time
            && time < self.leaf.notAfter.adding(seconds: -Int64(Double(min(max(0, self.life), 1 << 40)) * share))
    }

    /// `renewAt` is wrong if a clock was wrong when the leaf came, so the leaf's own dates count, too.
    func isDueByDates(at time: UnixSeconds) -> Bool { !self.isValid(at: time, leaving: 0.25) }
}

extension MeshCertificateManager {
    private struct Saved: Codable {
        var roots: MeshRoots?
        var leaves: [CachedLeaf]
        var lastIndex: UInt64
    }

    func restore(_ bytes: [UInt8]) {
        guard let saved = MeshWire.decode(Saved.self, bytes) else {
            self.logger.warning("the saved mesh certificates have an unknown format: requesting new ones")
            return
        }
        self.cached = self.cached ?? saved.roots
        self.lastIndex = max(self.lastIndex, saved.lastIndex)
        // The file does not say which leaves are those of a terminating gateway.
        for var leaf in saved.leaves.prefix(self.mostLeaves) where self.entries[leaf.leaf.service]?.cached == nil {
            if let datacenter, let named = ServiceIdentity(uri: leaf.leaf.identity)?.datacenter,
                named != datacenter.asciiLowercased
            {
                leaf.renewAt = self.clock()
            }
            self.entries[leaf.leaf.service, default: Entry(lastUse: 0, representedAt: self.clock())].cached = leaf
        }
        self.wakeAll()
    }

    /// Saves soon. Changes during a write are part of the next one.
    func save() {
        self.isUnsaved = true
        guard self.saving == nil else { return }
        self.saving = Task { await self.saveAll() }
    }

    private func saveAll() async {
        while self.isUnsaved {
            self.isUnsaved = false
            let saved = Saved(
                roots: self.cached, leaves: self.entries.values.filter { !$0.isUnregistered }.compactMap(\.cached),
                lastIndex: self.lastIndex)
            do {
                try await self.store.save(MeshWire.encode(saved))
            } catch {
                self.logger.warning(
                    "can't save the mesh certificates: after a restart, services have none until a server responds",
                    metadata: ["reason": "\(error)"])
            }
        }
        self.saving = nil
    }
}
