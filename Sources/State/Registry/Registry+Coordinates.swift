import Protocol
import Units

// Network coordinates: one document for each node. It is deleted with the node.
extension Registry {
    public static let coordinateKind = "coordinate"

    private static func coordinateName(_ node: String) -> String {
        String(decoding: foldedKey(node).bytes, as: UTF8.self)
    }

    /// `GET /v1/coordinate/nodes`, in order of the nodes' names.
    public func coordinates() -> Answer<[NodeCoordinate]> {
        self.documents(Self.coordinateKind).map { $0.compactMap(NodeCoordinate.init) }
    }

    /// `GET /v1/coordinate/node/:node`. Ignores the name's ASCII case.
    public func coordinate(ofNode node: String) -> Answer<Coordinate?> {
        self.document(Self.coordinateKind, Self.coordinateName(node)).map { $0.flatMap { Coordinate(json: $0.body) } }
    }

    /// The document that stores a node's coordinate; nil when this coordinate is stored already or the node does not exist.
    public func writing(_ coordinate: Coordinate, ofNode node: String) -> Document? {
        if !self.nodes.contains(foldedKey(node)) || self.coordinate(ofNode: node).value == coordinate { return nil }
        return Document(
            kind: Self.coordinateKind, name: Self.coordinateName(node), owner: .node(node), body: coordinate.json)
    }

    /// Sorts rows by the distance of their nodes from `source`, nearest first. Rows at the same distance keep their
    /// order. Rows whose node has no coordinate come last. If `source` has no coordinate, no row moves.
    ///
    /// The rows of `source` itself come first. Consul compares coordinates only; there, a node with a slow access link
    /// is farther from itself than from a neighbour with a fast one.
    /// - Parameter name: returns the name of a row's node.
    public func sortByDistance<Row>(_ rows: inout [Row], from source: String, _ name: (Row) -> String) {
        guard let here = self.coordinate(ofNode: source).value else { return }
        // Rows of one node are usually adjacent, so the latest distance is worth keeping.
        var latest: (node: String, distance: Double)?
        let distances = rows.map { row in
            let node = name(row)
            if let latest, latest.node == node { return latest.distance }
            let distance = sameFolded(node, source) ? -1 : self.nanoseconds(from: here, toNode: node)
            latest = (node, distance)
            return distance
        }
        let order = rows.indices.sorted { left, right in
            distances[left] == distances[right] ? left < right : distances[left] < distances[right]
        }
        rows = order.map { rows[$0] }
    }

    /// Whole nanoseconds: smaller differences are only rounding errors.
    private func nanoseconds(from here: Coordinate, toNode node: String) -> Double {
        guard let there = self.coordinate(ofNode: node).value else { return .infinity }
        return (here.distance(to: there) * 1e9).rounded()
    }
}

/// A node with its network coordinate.
public struct NodeCoordinate: Sendable, Equatable {
    public var node: String
    public var coordinate: Coordinate

    public init(node: String, coordinate: Coordinate) {
        self.node = node
        self.coordinate = coordinate
    }

    init?(_ document: Document) {
        guard let coordinate = Coordinate(json: document.body) else { return nil }
        guard case .node(let name) = document.owner else { return nil }
        self.init(node: name, coordinate: coordinate)
    }
}
