import MeshPolicy
import Units

/// Several header changes, one after the other, as one: first some headers are removed, then values are written in order.
public struct HeaderEdits: Sendable, Equatable {
    public struct Value: Sendable, Equatable {
        public var name: String
        public var value: String
        /// False adds the value to those that are there.
        public var replaces: Bool
    }

    public private(set) var removed: [String] = []
    public private(set) var values: [Value] = []

    /// - Parameter changes: in the order in which they apply.
    public init(_ changes: [HeaderChanges]) {
        for change in changes {
            for name in change.remove {
                self.forget(name)
                self.removed.append(name)
            }
            // Sorted, so that equal settings have equal bytes.
            for (name, value) in change.add.sorted(by: { $0.key < $1.key }) {
                self.values.append(Value(name: name, value: value, replaces: false))
            }
            for (name, value) in change.set.sorted(by: { $0.key < $1.key }) {
                self.forget(name)
                self.values.append(Value(name: name, value: value, replaces: true))
            }
        }
    }

    /// These changes, and then others.
    func followed(by next: HeaderEdits) -> HeaderEdits {
        var both = self
        for name in next.removed { both.forget(name) }
        both.removed += next.removed
        for value in next.values {
            if value.replaces { both.forget(value.name) }
            both.values.append(value)
        }
        return both
    }

    var isEmpty: Bool { self.removed.isEmpty && self.values.isEmpty }

    private mutating func forget(_ name: String) { self.values.removeAll { sameName($0.name, name) } }
}
