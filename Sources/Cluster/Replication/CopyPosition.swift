import Certificates
import ClusterAPI
import Protocol
import Registry

/// How far a secondary datacenter has copied. Its document makes the cluster a secondary, and changes with the copy in one log entry.
public struct CopyPosition: Codable, Sendable, Equatable {
    public enum Phase: String, Codable, Sendable {
        /// The first copy may come, unless this cluster has shared records of its own.
        case joining
        /// An operator has allowed the primary's records to replace those here.
        case replacing
        /// The shared records are those of `point`.
        case following
        /// Nothing is copied until an operator accepts the primary's records.
        case held
    }

    public var primary: String
    public var phase: Phase
    /// Only a primary that has this in its past is copied.
    public var point: CopyPoint?
    /// Earlier points whose records are those here. A held copy goes on by itself if the primary has one in its past, as when the
    /// link returns from a restored copy to the original.
    var twins: [CopyPoint]?

    public init(primary: String, _ phase: Phase, point: CopyPoint? = nil) {
        (self.primary, self.phase, self.point) = (primary, phase, point)
    }

    /// Nil unless the cluster is a secondary. A position that this version can't read is held.
    public init?(in state: Registry) {
        guard let primary = state.primaryDatacenter, let document = Self.stored(in: state).value else { return nil }
        self = (try? CopyJSON.value(document.body)) ?? CopyPosition(primary: primary, .held)
    }

    /// The position after a step that changes no record.
    func withSameRecords(_ phase: Phase, point: CopyPoint?) -> CopyPosition {
        var next: CopyPosition = .init(primary: self.primary, phase, point: point)
        let own: [CopyPoint] = self.phase == .following ? [self.point].compactMap { $0 } : []
        let twins: [CopyPoint] = (self.twins ?? []).filter { !own.contains($0) } + own
        next.twins = twins.isEmpty ? nil : Array(twins.suffix(4))
        return next
    }

    static func stored(in state: Registry) -> Answer<Document?> {
        state.document(Registry.copyKind, namedExactly: Registry.copyPosition)
    }

    /// The commands that store it. A former primary's lineage ends with them.
    public func commands() throws(ClusterError) -> [LogCommand] {
        let document = Document(
            kind: Registry.copyKind, name: Registry.copyPosition, alias: self.primary, body: try CopyJSON.bytes(self))
        return [DocumentStore.putting(document), DocumentStore.deleting(Registry.copyKind, Lineage.name)]
    }

    /// The commands that make the copy this cluster's own.
    public static var ending: [LogCommand] {
        [
            DocumentStore.deleting(Registry.copyKind, Registry.copyPosition),
            DocumentStore.deleting(MeshAuthorityState.kind, MeshAuthorityState.primaryName),
        ]
    }
}
