import AccessPolicy
import MeshPolicy
import Registry

/// Detects a restore at Consul. Its index goes on rising, but the restored records keep their old indexes.
public enum ConsulRollback {
    /// Compares Consul's state at `index` with the last copy. An unreadable stamp can't rule a restore out.
    public static func isSuspected(in consul: Registry, at index: UInt64, copy: Registry, now: UInt64) -> Bool {
        guard CopyStamp.document(in: copy) != nil else { return false }
        guard let last = try? CopyStamp.found(in: copy) else { return true }
        return index < last.consulIndex || self.isFound(in: consul, copy: copy, index: last.consulIndex, now: now)
    }

    /// True if a global token, a policy, a role or an intention differs from the last copy, although Consul has not written it since.
    /// - Parameters:
    ///   - index: Consul's index at the last complete copy.
    ///   - now: nanoseconds since 1970. Serai removes expired tokens by itself.
    public static func isFound(in consul: Registry, copy: Registry, index: UInt64, now: UInt64) -> Bool {
        for kind in [AccessToken.kind, StoredAccessPolicy.kind, AccessRole.kind] {
            for document in consul.documents(kind).value where document.modifyIndex <= index {
                let stored: Document? = copy.document(kind, namedExactly: document.name).value
                if stored?.body == document.body { continue }
                guard kind == AccessToken.kind else { return true }
                guard let token = AccessToken(document), !token.isLocal, !token.isExpired(at: now) else { continue }
                // The sealed secret also changes with the cluster's key.
                guard let stored, let known = AccessToken(stored) else { return true }
                if known.grants != token.grants || known.roles != token.roles { return true }
            }
        }
        return consul.documents(ConfigEntry.Kind.serviceIntentions.rawValue).value.contains { document in
            guard document.modifyIndex <= index else { return false }
            let stored: Document? = copy.document(document.kind, namedExactly: document.name).value
            return stored?.body != document.body && self.hasOtherIntention(document, than: stored)
        }
    }

    /// An entry that is made from Consul's older intentions keeps its index when one of them is deleted. So only additions count.
    private static func hasOtherIntention(_ document: Document, than stored: Document?) -> Bool {
        let known: [Intention] = stored.flatMap { ConfigEntry($0) }?.intentions ?? []
        return (ConfigEntry(document)?.intentions ?? []).contains { intention in
            !known.contains { $0.source == intention.source && $0.rule == intention.rule }
        }
    }
}
