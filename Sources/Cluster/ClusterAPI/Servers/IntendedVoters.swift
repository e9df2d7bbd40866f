import Protocol
import Registry

/// The number of voters that the operator wants. Only a setting or a command changes it. A join never raises it, however long ago
/// it was, because the new server may be a replacement.
///
/// A number that is too low does little harm: a removed server returns by itself. With one that is too high, dead servers keep
/// their votes.
public struct IntendedVoters: Sendable, Equatable {
    private static let kind: String = "voters"
    private static let name: String = "intended"
    /// Two voters survive no failure, so autopilot never goes below three.
    public static let minimum: Int = 3

    public var count: Int
    /// The highest `bootstrap_expect` that has counted. Each value counts once, because it may outlast a shrinking.
    /// Nil if 0.6.0 has stored the number.
    public private(set) var setting: Int?

    public init(count: Int = 0, setting: Int? = 0) { (self.count, self.setting) = (count, setting) }

    /// Nil until the cluster has had three servers. After a restore or a recovery, the settings count again.
    public init?(in registry: Registry) {
        guard let document = registry.document(Self.kind, Self.name).value else { return nil }
        let numbers: [Int] = String(decoding: document.body, as: UTF8.self).split(separator: " ").compactMap { Int($0) }
        guard let count = numbers.first else { return nil }
        self.init(count: count, setting: document.modifyIndex > registry.restoreIndex ? numbers.dropFirst(2).first : 0)
    }

    /// The index in it makes it differ from a restored document with the same numbers.
    public func document(in registry: Registry) -> Document {
        let text: String = "\(self.count) \(registry.restoreIndex)" + (self.setting.map { " \($0)" } ?? "")
        return Document(kind: Self.kind, name: Self.name, body: Array(text.utf8))
    }

    /// Stores it, unless the number has changed since `registry`.
    public func command(after registry: Registry) -> LogCommand {
        let new: Document = self.document(in: registry)
        return registry.document(Self.kind, Self.name).value.map { DocumentStore.replacing($0, by: new) }
            ?? DocumentStore.putting(new)
    }

    /// Autopilot never goes below the number. So fewer voters are the work of an operator. Four of five are half of a
    /// replacement, and three of five are a smaller cluster.
    public static func most(withVoters voters: Int) -> Int { max(voters | 1, Self.minimum) }

    /// The number after removals.
    public func lowered(toVoters voters: Int) -> IntendedVoters {
        IntendedVoters(count: max(min(self.count, Self.most(withVoters: voters)), Self.minimum), setting: self.setting)
    }

    /// The number after a server's `bootstrap_expect`, which counts when so many servers vote.
    public func raised(bySetting expected: Int, voters: Int) -> IntendedVoters {
        let known: Int = self.setting ?? max(expected, self.count)
        guard expected > known, expected <= voters else { return IntendedVoters(count: self.count, setting: known) }
        return IntendedVoters(count: max(self.count, expected), setting: expected)
    }
}
