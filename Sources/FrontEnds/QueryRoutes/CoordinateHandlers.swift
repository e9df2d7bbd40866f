import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import Registry
import Units

/// `/v1/coordinate/…` (see Consul's API documentation, "Coordinate").
enum CoordinateHandlers {
    private static func checkEnabled(_ api: HTTPAPI) throws(APIError) {
        if !api.settings.hasCoordinates { throw APIError(401, "Coordinate support disabled") }
    }

    /// Returns only servers, because only they are part of Consul's WAN. Those of another datacenter lie at its measured
    /// round trip from this server.
    static func datacenters(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.checkEnabled(api)
        let registry = try await api.view(.stale).registry
        let servers = registry.instances(ofService: "consul").value.map { server in
            CoordinateRow(
                node: server.node.name, coordinate: registry.coordinate(ofNode: server.node.name).value ?? .origin)
        }
        var areas: [(name: String, servers: [CoordinateRow])] = [(api.cluster.identity.datacenter, servers)]
        let own: Coordinate = registry.coordinate(ofNode: api.cluster.identity.nodeName).value ?? .origin
        for status in (api.datacenters?.statuses ?? []).sorted(by: { $0.name < $1.name }) {
            guard status.state != .local, let milliseconds = status.roundTripMs else { continue }
            var place: Coordinate = own
            place.vector[areas.count % Coordinate.dimensions] += milliseconds / 1000
            (place.height, place.adjustment) = (0, -own.adjustment - own.height)
            areas.append((status.name, status.servers.map { CoordinateRow(node: $0.name, coordinate: place) }))
        }
        return .json(request) { writer in
            writer.array(areas) { writer, area in
                writer.object { writer in
                    writer.field("Datacenter", area.name)
                    writer.field("AreaID", "wan")
                    writer.array("Coordinates", area.servers) { $0.coordinate($1) }
                }
            }
        }
    }

    static func nodes(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.checkEnabled(api)
        return try await api.read(request, { CoordinateRow.all(in: $0) }) { nodes, mark in
            .json(request, mark: mark, capacity: nodes.count * 256) { writer in
                writer.array(request.query["segment"].isEmpty ? nodes : []) { $0.coordinate($1) }
            }
        }
    }

    /// The response contains the node's name as it was written in the request.
    static func node(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.checkEnabled(api)
        let name = request.restText
        return try await api.read(request, { $0.coordinate(ofNode: name).map { Shown($0) } }) { found, mark in
            guard let coordinate = found.value, request.query["segment"].isEmpty else { return .text(404, "") }
            return .json(request, mark: mark) { writer in
                writer.array([CoordinateRow(node: name, coordinate: coordinate)]) { $0.coordinate($1) }
            }
        }
    }

    /// Updates for nodes that are not in the catalog are ignored.
    static func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.checkEnabled(api)
        let update = try request.decode { json throws(JSONError) in try CoordinateUpdate(json) }
        if !update.datacenter.isEmpty && update.datacenter != api.cluster.identity.datacenter {
            throw APIError(500, "No path to datacenter")
        }
        if !update.segment.isEmpty {
            throw APIError(500, "Network segments are not supported in this version of Consul")
        }
        if update.coordinate.vector.count != Coordinate.dimensions { throw APIError(500, "incompatible coordinate") }
        try request.require(.write(.node, update.node))
        let registry = try await api.view(.default).registry
        if let document = registry.writing(update.coordinate, ofNode: update.node) {
            _ = try await api.write(request, needs: nil) { documents throws(ClusterError) in
                try await documents.put(document)
            }
        }
        return .empty
    }
}

/// Reading and writing the numbers takes longer than the rest of a request, so a row keeps them as text.
private struct CoordinateRow: Sendable, ProtectedRow {
    let place: NodeCoordinate
    let json: [UInt8]

    init(node: String, coordinate: Coordinate) {
        self.place = NodeCoordinate(node: node, coordinate: coordinate)
        self.json = coordinate.json
    }

    static func all(in registry: Registry) -> Answer<[CoordinateRow]> {
        registry.documents(Registry.coordinateKind).map { (documents: [Document]) -> [CoordinateRow] in
            DecodedDocuments.value(of: documents) { () -> [CoordinateRow] in
                registry.coordinates().value.map { CoordinateRow(node: $0.node, coordinate: $0.coordinate) }
            }
        }
    }

    func isVisible(to caller: Caller) -> Bool { self.place.isVisible(to: caller) }
}

private struct CoordinateUpdate {
    var node: String
    var segment: String
    var datacenter: String
    var coordinate: Coordinate

    init(_ json: JSONValue) throws(JSONError) {
        let fields = try JSONFields(json, type: "structs.CoordinateUpdateRequest")
        try fields.refuseEnterpriseFields()
        self.node = try fields.string("Node")
        self.segment = try fields.string("Segment")
        self.datacenter = try fields.string("Datacenter")
        let coordinate = try fields.object("Coord", type: "coordinate.Coordinate") ?? JSONFields([])
        self.coordinate = Coordinate(
            vector: try coordinate.doubles("Vec"), error: try coordinate.double("Error"),
            adjustment: try coordinate.double("Adjustment"), height: try coordinate.double("Height"))
    }
}

extension JSONFields {
    fileprivate func double(_ name: String) throws(JSONError) -> Double {
        guard let value = self[name] else { return 0 }
        return try self.double(value, name)
    }

    fileprivate func doubles(_ name: String) throws(JSONError) -> [Double] {
        guard let value = self[name] else { return [] }
        guard case .array(let elements) = value else { throw self.mismatch(value, name, "[]float64") }
        var numbers: [Double] = []
        for element in elements { numbers.append(element.isNull ? 0 : try self.double(element, name)) }
        return numbers
    }

    private func double(_ value: JSONValue, _ name: String) throws(JSONError) -> Double {
        guard case .number(let text) = value else { throw self.mismatch(value, name, "float64") }
        guard let number = Double(text), number.isFinite else {
            throw JSONError("json: cannot unmarshal number \(text) into Go struct field .\(name) of type float64")
        }
        return number
    }
}

extension JSONWriter {
    fileprivate mutating func coordinate(_ node: CoordinateRow) {
        self.object { writer in
            writer.field("Node", node.place.node)
            writer.field("Segment", "")
            writer.field("Coord") { $0.raw(json: node.json) }
        }
    }
}
