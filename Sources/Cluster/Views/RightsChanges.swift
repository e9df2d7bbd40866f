import AccessPolicy
import Registry
import Units

/// Finds the last change that may have given an existing token other rights. Logins and logouts don't count, because each change
/// costs the agents a question.
struct RightsChanges {
    private(set) var index: UInt64 = 0
    private var seen: (applied: LogIndex, access: UInt64, restore: UInt64, tokens: DocumentChanges)?

    mutating func advance(to registry: Registry) {
        if let seen = self.seen, registry.appliedIndex <= seen.applied { return }
        let access: UInt64 = registry.accessIndex
        var tokens: DocumentChanges = .init(kinds: [AccessToken.kind], since: registry)
        if let seen = self.seen, seen.restore == registry.restoreIndex {
            if access != seen.access {
                tokens = seen.tokens
                // The first change of the anonymous token creates its document.
                let changed: [Document] = tokens.take(from: registry).new.filter {
                    $0.modifyIndex != $0.createIndex || $0.name == ReservedID.anonymous
                }
                self.index = max(self.index, registry.sharedAccessIndex, changed.map(\.modifyIndex).max() ?? 0)
            }
        } else {
            self.index = access
        }
        self.seen = (registry.appliedIndex, access, registry.restoreIndex, tokens)
    }
}
