import Certificates
import FoundationEssentials
import Protocol
import Raft
import SwiftProtobuf
import Units

/// The servers that descend from one `raft recover`, `raft take-over`, or restore into new servers. Other clusters have no generation.
///
/// A recovery keeps the cluster's key, so certificates can't tell the lost servers from the present ones. Generations can, and
/// the latest one wins over servers that were down when it began.
public struct Generation: Sendable, Hashable, Comparable, CustomStringConvertible {
    /// A restore or a take-over begins its generation while the new servers run.
    public struct Restore: Sendable {
        let heirs: [NodeID]
        let base: Generation?
        let agents: [NodeID]
        let isTakeOver: Bool

        /// - Parameters:
        ///   - heirs: the new servers. Their logs go on, if they still have the generation `base`.
        ///   - agents: some client agents of the backup.
        public init(heirs: [NodeID], base: Generation?, agents: [NodeID], isTakeOver: Bool = false) {
            (self.heirs, self.base, self.agents, self.isTakeOver) = (heirs, base, agents, isTakeOver)
        }
    }

    /// Signed by the survivor.
    let wire: PeerGeneration
    private let content: PeerGenerationContent

    /// The number of former servers that a generation names.
    public static let formerMax = 32

    /// - Parameters:
    ///   - credentials: those of the survivor.
    ///   - time: nanoseconds since 1970. It must be later than that of each generation which the survivor knows.
    public init(
        signedWith credentials: NodeCredentials, address: String, time: UInt64, index: LogIndex, former: [Member],
        invited: [NodeID], restore: Restore? = nil
    ) throws(CertificatesError) {
        let identity = credentials.identity
        var content = PeerGenerationContent()
        content.clusterID = identity.clusterID
        content.timeNs = time
        content.index = index.rawValue
        content.survivor = RaftWire.encode(Member(id: identity.nodeID, name: identity.name, address: address))
        content.former = former.prefix(Self.formerMax).map { RaftWire.encode($0) }
        content.invited = invited.prefix(Self.formerMax).map(\.rawValue)
        if let restore {
            (content.heirs, content.baseTimeNs) = (restore.heirs.map(\.rawValue), restore.base?.time ?? 0)
            (content.agents, content.isTakeOver) = (restore.agents.map(\.rawValue), restore.isTakeOver)
        }
        let bytes: [UInt8] = content.encoded() ?? []
        var wire = PeerGeneration()
        wire.content = .init(bytes)
        wire.signature = .init(try credentials.signature(of: bytes))
        wire.certificateDer = .init(credentials.certificateDER)
        (self.wire, self.content) = (wire, content)
    }

    /// Nil if it is missing or malformed. Does not check the signature.
    init?(_ wire: PeerGeneration) {
        guard let content = try? PeerGenerationContent(serializedBytes: wire.content), content.timeNs > 0,
            content.timeNs <= Int64.max, content.former.count <= Self.formerMax,
            NodeIdentity.isValid(name: content.survivor.name)
        else { return nil }
        (self.wire, self.content) = (wire, content)
    }

    public init?(bytes: [UInt8]) {
        guard let wire = try? PeerGeneration(serializedBytes: bytes) else { return nil }
        self.init(wire)
    }

    public var bytes: [UInt8] { self.wire.encoded() ?? [] }

    public var clusterID: String { self.content.clusterID }
    /// The time at which the generation began, in nanoseconds since 1970, by the survivor's clock.
    public var time: UInt64 { self.content.timeNs }
    /// The index of the state with which it began.
    public var index: LogIndex { LogIndex(self.content.index) }
    public var survivor: Member { Self.member(self.content.survivor) }
    /// The other servers from before a recovery, those of the last one first. Empty for a restore.
    public var former: [Member] { self.isRestore ? [] : self.replaced }
    /// Like `former`, but also the servers of a restored backup. A call would stop them, although the restore may be an exercise.
    public var replaced: [Member] { self.content.former.map(Self.member) }
    public var isRestore: Bool { !self.content.heirs.isEmpty }
    public var isTakeOver: Bool { self.content.isTakeOver }
    public var agentsOfBackup: [NodeID] { self.content.agents.map { NodeID($0) } }

    /// True if this server's log goes on in this generation.
    func continues(_ generation: Generation?, of id: NodeID) -> Bool {
        self.content.heirs.contains(id.rawValue) && self.content.baseTimeNs == generation?.time ?? 0
    }

    /// True for a server that answered during the recovery. It joins again by itself.
    public func invites(_ id: NodeID) -> Bool { self.content.invited.contains(id.rawValue) }

    /// True if it names this server as one from before it. The survivor is one, too: its disk may be set back.
    public func replaces(_ id: NodeID) -> Bool {
        self.content.survivor.id == id.rawValue || self.content.former.contains { $0.id == id.rawValue }
    }

    /// True if this server must obey, even if it has kept serving.
    func binds(_ id: NodeID) -> Bool {
        self.invites(id) || self.content.heirs.contains(id.rawValue) || self.isTakeOver && self.replaces(id)
    }

    func isTrusted(by credentials: NodeCredentials) -> Bool {
        credentials.trusts(
            Array(self.wire.content), signature: Array(self.wire.signature),
            certificateDER: Array(self.wire.certificateDer))
    }

    private static func member(_ wire: PeerMember) -> Member {
        Member(id: NodeID(wire.id), name: wire.name, address: wire.address)
    }

    public static func == (left: Generation, right: Generation) -> Bool {
        left.time == right.time && left.content.survivor.id == right.content.survivor.id
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(self.time) }

    public static func < (left: Generation, right: Generation) -> Bool {
        (left.time, left.content.survivor.id) < (right.time, right.content.survivor.id)
    }

    public var description: String {
        let time = CivilTime(secondsSince1970: Int(self.time / 1_000_000_000))
        let kind: String = self.isTakeOver ? "take-over" : self.isRestore ? "restore" : "recovery"
        return "the \(kind) on \(self.content.survivor.name) at \(time.dateText)T\(time.clockText)Z"
    }

    /// Each generation is newer than none.
    public func isNewer(than other: Generation?) -> Bool { other.map { $0 < self } ?? true }
}
