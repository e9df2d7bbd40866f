import AccessPolicy
import ClusterAPI
import PersistentMap
import Protocol
import Registry
import Units

/// Finds tokens whose time is over, and what deleted auth methods have left: their tokens and binding rules. All these have
/// no effect any more, so it is enough to remove them now and then.
public struct ExpiredTokens: Sendable {
    private var lives = TokenLives()
    /// The tokens of deleted auth methods that are left of the last search.
    private var orphans: ArraySlice<String> = []
    private var rulesIndex: [UInt64] = []

    public init() {}

    /// The command that removes what is over. It leaves out documents that have changed since.
    /// - Parameters:
    ///   - now: nanoseconds since 1970.
    ///   - most: how many documents one command removes.
    public mutating func removal(from registry: Registry, at now: UInt64, most: Int = 1024) -> LogCommand? {
        self.lives.update(from: registry, at: now)
        let methods: Set<UInt64> = Set(registry.documents(AuthMethod.kind).value.map(\.createIndex))
        var tokens: [(name: String, modifyIndex: UInt64)] = []
        let isSecondary: Bool = registry.primaryDatacenter != nil
        for (place, life) in self.lives.byEnd {
            if place.number > now || tokens.count == most { break }
            // The primary removes the global tokens.
            if isSecondary, registry.document(AccessToken.kind, namedExactly: place.name).value?.isShared == true {
                continue
            }
            tokens.append((place.name, life.modifyIndex))
        }
        if !tokens.isEmpty { return DocumentStore.deletion(of: AccessToken.kind, tokens) }
        let orphans: [Document] = self.takeOrphans(in: registry, methods, most)
        if orphans.isEmpty { return self.rules(in: registry, methods, most) }
        var command: LogCommand = DocumentStore.deletion(
            of: AccessToken.kind, orphans.map { ($0.name, $0.modifyIndex) })
        command.batch.commands += RevocationTable.commands(for: orphans, in: registry)
        return command
    }

    /// The search reads all tokens, so it runs only if some have lost their method, and lasts for many commands.
    private mutating func takeOrphans(
        in registry: Registry, _ methods: Set<UInt64>, _ most: Int
    ) -> [Document] {
        func isOrphan(_ document: Document) -> Bool {
            TokenLives.Life(document).method.map { !methods.contains($0) } == true
                && (registry.primaryDatacenter == nil || !document.isShared)
        }
        guard !methods.isSuperset(of: self.lives.all.keys) else {
            self.orphans = []
            return []
        }
        if self.orphans.isEmpty {
            self.orphans = registry.documents(AccessToken.kind).value.filter(isOrphan).map(\.name)[...]
        }
        defer { self.orphans = self.orphans.dropFirst(most) }
        // A restore may have brought the method back since the search.
        return self.orphans.prefix(most).compactMap { registry.document(AccessToken.kind, namedExactly: $0).value }
            .filter(isOrphan)
    }

    /// Binding rules are few, but they change rarely.
    private mutating func rules(in registry: Registry, _ methods: Set<UInt64>, _ most: Int) -> LogCommand? {
        let index = [registry.documentIndex(BindingRule.kind), registry.documentIndex(AuthMethod.kind)]
        if index == self.rulesIndex { return nil }
        let left = registry.documents(BindingRule.kind).value.filter { document in
            // A rule that only a newer version can read stays.
            BindingRule(document).map { !methods.contains($0.methodIndex) } ?? false
        }
        if left.isEmpty {
            self.rulesIndex = index
            return nil
        }
        return DocumentStore.deletion(
            of: BindingRule.kind, left.prefix(most).map { (name: $0.name, modifyIndex: $0.modifyIndex) })
    }
}
