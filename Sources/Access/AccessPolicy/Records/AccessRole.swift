import Units

/// A named set of policies and identities for many tokens.
public struct AccessRole: AccessRecord {
    public static let kind = "acl-role"

    public var id = ""
    public var name = ""
    public var description = ""
    public var grants = AccessGrants()
    public var contentHash = ""
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    private enum CodingKeys: String, CodingKey { case name, description, grants, contentHash }

    public init() {}

    /// Names are unique without regard to case.
    public var alias: String { self.name.lowercased() }

    /// Throws if the role is invalid. Joins identities that occur twice.
    public mutating func check() throws(AccessRecordError) {
        if self.name.isEmpty { throw AccessRecordError("Invalid Role: no Name is set") }
        guard isRecordName(self.name, longest: 256, mayHaveSlash: false) else {
            throw AccessRecordError("Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed")
        }
        try self.grants.check(on: .role)
    }
}
