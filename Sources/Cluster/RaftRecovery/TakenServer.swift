import Raft

/// A row in the report of `raft take-over`.
public struct TakenServer: Codable, Sendable {
    public enum Fate: String, Codable, Sendable {
        case kept
        case toStop = "to stop"
        case stopped
    }

    public let name: String
    public let address: String
    public let fate: Fate

    public init(_ member: Member, _ fate: Fate) {
        (self.name, self.address, self.fate) = (member.name, member.address, fate)
    }

    private enum CodingKeys: String, CodingKey {
        case name = "Name"
        case address = "Address"
        case fate = "State"
    }
}
