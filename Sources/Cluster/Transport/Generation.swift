import Certificates
import FoundationEssentials
import Protocol
import Raft
import Succession
import SwiftProtobuf
import Units

/// The record of a `Decision`. Its servers are those that descend from one `raft recover` or `raft take-over`.
///
/// Both keep the cluster's key, so certificates can't tell the lost servers from the present ones. Generations can.
public struct Generation: DecisionRecord, Hashable, CustomStringConvertible {
    let wire: PeerGeneration
    private let content: PeerGenerationContent

    public let decision: Decision

    /// The number of former servers that a generation names.
    public static let formerMax = 32

    /// - Parameters:
    ///   - identity: that of the survivor, on which the command runs.
    ///   - now: nanoseconds since 1970.
    ///   - known: the generations that the survivor knows.
    ///   - heirs: for a take-over, the servers whose logs go on if they still have the generation `base`.
    public init(
        madeBy identity: NodeIdentity, address: String, now: UInt64, known: [Generation] = [],
        index: LogIndex = .zero, former: [Member], invited: [NodeID] = [], heirs: [NodeID] = [], base: Generation? = nil
    ) {
        var content = PeerGenerationContent()
        content.clusterID = identity.clusterID
        content.timeNs = max(now, (known.map(\.time).max() ?? 0) + 1)
        content.known = [content.timeNs] + Decision.past(of: known.map(\.decision))
        content.index = index.rawValue
        content.survivor = RaftWire.encode(Member(id: identity.nodeID, name: identity.name, address: address))
        var named: Set<NodeID> = Set(heirs + [identity.nodeID])
        content.former = former.filter { named.insert($0.id).inserted }.prefix(Self.formerMax).map {
            RaftWire.encode($0)
        }
        content.invited = invited.prefix(Self.formerMax).map(\.rawValue)
        (content.heirs, content.baseTimeNs, content.isTakeOver) = (
            heirs.map(\.rawValue), base?.time ?? 0, !heirs.isEmpty
        )
        var wire = PeerGeneration()
        wire.content = .init(content.encoded() ?? [])
        (self.wire, self.content, self.decision) = (wire, content, Decision(content))
    }

    /// Nil if it is missing or malformed.
    init?(_ wire: PeerGeneration) {
        guard let content = try? PeerGenerationContent(serializedBytes: wire.content), content.timeNs > 0,
            content.timeNs <= Int64.max, content.former.count <= Self.formerMax,
            NodeIdentity.isValid(name: content.survivor.name)
        else { return nil }
        (self.wire, self.content, self.decision) = (wire, content, Decision(content))
    }

    public init?(bytes: [UInt8]) {
        guard let wire = try? PeerGeneration(serializedBytes: bytes) else { return nil }
        self.init(wire)
    }

    public var bytes: [UInt8] { self.wire.encoded() ?? [] }

    public var clusterID: String { self.content.clusterID }
    /// Its id: about when it began, in nanoseconds since 1970, by the survivor's clock.
    public var time: UInt64 { self.content.timeNs }
    /// The index of the state with which it began.
    public var index: LogIndex { LogIndex(self.content.index) }
    public var survivor: Member { Self.member(self.content.survivor) }
    /// The other servers from before it, those of the last one first.
    public var former: [Member] { self.content.former.map(Self.member) }
    /// The servers that it declares lost.
    public var lost: [Member] { self.decision.lost.isEmpty ? [] : self.former }
    public var heirs: [NodeID] { self.decision.heirs }
    public var isRecovery: Bool { self.content.heirs.isEmpty }

    /// True for a server that answered during the recovery. It joins again by itself.
    public func invites(_ id: NodeID) -> Bool { self.content.invited.contains(id.rawValue) }

    private static func member(_ wire: PeerMember) -> Member {
        Member(id: NodeID(wire.id), name: wire.name, address: wire.address)
    }

    public static func == (left: Generation, right: Generation) -> Bool {
        left.time == right.time && left.content.survivor.id == right.content.survivor.id
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(self.time) }

    public var description: String {
        let time = CivilTime(secondsSince1970: Int(self.time / 1_000_000_000))
        let kind: String = self.isRecovery ? "recovery" : self.content.isTakeOver ? "take-over" : "restore"
        return "the \(kind) on \(self.content.survivor.name) at \(time.dateText)T\(time.clockText)Z"
    }
}

extension Decision {
    fileprivate init(_ content: PeerGenerationContent) {
        // 0.6.0 began a generation with each restore, which no operator had confirmed.
        let isConfirmed: Bool = content.heirs.isEmpty || content.isTakeOver
        self.init(
            id: content.timeNs, maker: NodeID(content.survivor.id),
            lost: isConfirmed ? content.former.map { NodeID($0.id) } : [], heirs: content.heirs.map { NodeID($0) },
            base: content.baseTimeNs, earlier: content.known.isEmpty ? nil : Array(content.known.dropFirst()))
    }
}
