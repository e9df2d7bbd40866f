import Units

/// What a rule grants. A later case includes the earlier ones.
public enum AccessLevel: Int, Sendable, Comparable, CaseIterable {
    case deny, read, list, write

    public var name: String { "\(self)" }

    public static func < (left: AccessLevel, right: AccessLevel) -> Bool { left.rawValue < right.rawValue }

    func permits(_ action: AccessAction) -> Bool { self.rawValue >= action.rawValue }

    /// The result of two rules for the same name in the policies of one token: a denial wins, then the larger right.
    func joined(with other: AccessLevel) -> AccessLevel {
        self == .deny || other == .deny ? .deny : max(self, other)
    }
}

/// The rules of one policy, in the order of its text.
public struct AccessRules: Sendable, Equatable {
    public enum Match: Sendable, Hashable {
        /// The resource exists once in the cluster.
        case single
        case exactly(ByteKey)
        case beginning(ByteKey)
    }

    public struct Rule: Sendable, Hashable {
        public var resource: AccessResource
        public var match: Match
        public var level: AccessLevel

        public init(_ resource: AccessResource, _ match: Match, _ level: AccessLevel) {
            self.resource = resource
            self.match = match
            self.level = level
        }
    }

    public var rules: [Rule]

    public init(_ rules: [Rule] = []) { self.rules = rules }
}
