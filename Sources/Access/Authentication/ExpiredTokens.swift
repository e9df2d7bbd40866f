import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import Units

/// Finds tokens whose time is over, and what deleted auth methods have left: their tokens and binding rules. All these have
/// no effect any more, so it is enough to remove them now and then.
public struct ExpiredTokens: Sendable {
    private var lives = TokenLives()
    private var rulesIndex: [UInt64] = []

    public init() {}

    /// The command that removes what is over. It leaves out documents that have changed since.
    /// - Parameters:
    ///   - now: nanoseconds since 1970.
    ///   - most: how many documents one command removes.
    public mutating func removal(from registry: Registry, at now: UInt64, most: Int = 1024) -> LogCommand? {
        self.lives.update(from: registry)
        let methods = self.lives.methods
        let expired = self.lives.lives.lazy
            .filter { _, life in
                life.end.map { $0 <= now } ?? false || life.method.map { !methods.contains($0) } ?? false
            }
            .prefix(most).map { (name: $0.key, modifyIndex: $0.value.modifyIndex) }
        let tokens = Array(expired)
        if !tokens.isEmpty { return DocumentStore.deletion(of: AccessToken.kind, tokens) }
        return self.rules(in: registry, most)
    }

    /// Binding rules are few, but they change rarely.
    private mutating func rules(in registry: Registry, _ most: Int) -> LogCommand? {
        let index = [registry.documentIndex(BindingRule.kind), registry.documentIndex(AuthMethod.kind)]
        if index == self.rulesIndex { return nil }
        let left = registry.documents(BindingRule.kind).value.filter { document in
            // A rule that only a newer version can read stays.
            BindingRule(document).map { !self.lives.methods.contains($0.methodIndex) } ?? false
        }
        if left.isEmpty {
            self.rulesIndex = index
            return nil
        }
        return DocumentStore.deletion(
            of: BindingRule.kind, left.prefix(most).map { (name: $0.name, modifyIndex: $0.modifyIndex) })
    }
}
