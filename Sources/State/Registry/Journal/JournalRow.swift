import Units

/// A line of the journal: what changed, when, and by whom.
public struct JournalRow: Sendable, Equatable {
    public enum Kind: String, Sendable, CaseIterable {
        case node, service, check, key, intention, config, query, token, policy, role
        /// The mesh's certificate authority.
        case authority
        /// A backup replaced the state.
        case restore
        /// Join tokens, the nodes that join, and those that are shut out.
        case admission
    }

    public enum Action: String, Sendable, CaseIterable {
        case created, changed, deleted, locked, unlocked
        /// A node stopped answering, or answers again.
        case lost, found
        case joined, revoked
        case shutOut = "shut-out"
        case letIn = "let-in"
    }

    /// The id increases by one with each row. It is the same on every server.
    public var id: UInt64
    public var index: LogIndex
    /// The log's time in nanoseconds since 1970. It decides how long rows are kept.
    public var wallTime: UInt64
    /// The leader's wall clock. Zero if `wallTime` stands for it.
    public var timeOfDay: UInt64 = 0
    public var shownTime: UInt64 { self.timeOfDay == 0 ? self.wallTime : self.timeOfDay }
    /// A token's accessor or a node's name; "" if unknown.
    public var by: String
    public var kind: Kind
    public var action: Action
    /// Identifies what changed within its kind: a key, a check's id, the source of an intention.
    public var name: ByteKey
    /// The service that is concerned; "" for none.
    public var service = ""
    /// The id of the service's instance; "" for none.
    public var instance = ""
    public var node = ""
    /// A status, a version, or the action of an intention; "" for none.
    public var before = ""
    public var after = ""
    /// The names of the fields that changed.
    public var fields: [String] = []
    /// A check's output, or a description.
    public var text = ""
    /// How many changes this row stands for. If there are more than one, `name` is empty or their common prefix.
    public var count: UInt64 = 1
    /// The value of a key before the change; nil if it is not kept. Only rows of 0.5.0 and older store it, sealed.
    public var value: [UInt8]?

    public init(
        id: UInt64, index: LogIndex, wallTime: UInt64, by: String, kind: Kind, action: Action, name: ByteKey
    ) {
        self.id = id
        self.index = index
        self.wallTime = wallTime
        self.by = by
        self.kind = kind
        self.action = action
        self.name = name
    }
}
