import ClusterAPI
import Federation
import Protocol
import Transport

/// What a server tells a peer, so that the peer's `LinkHome` can tell its cluster from a restored copy. Release 0.6.0 sends none.
struct PeerHistory: Codable, Sendable {
    var far: FarHistory
    /// Four digits of the hash of each server's address. They show a restore in place, and don't give the address away.
    var servers: [String]
    var hasLeader: Bool

    private static let headerName: String = "History"

    init(of ports: any FederationPorts) {
        let cluster: PeerCluster = ports.cluster
        let addresses: [String] = ports.ownServers.prefix(Link.addressesMax).map { $0.address }
        self.far = FarHistory(cluster)
        self.servers = addresses.map { String(LinkToken.id(of: $0).prefix(4)) }.sorted()
        self.hasLeader = cluster.isLed
    }

    init?(in headers: [PeerHeader]) {
        guard let header = headers.first, header.name == Self.headerName, header.value.utf8.count <= 8 << 10,
            let history: PeerHistory = LinkJSON.value(Array(header.value.utf8)),
            history.servers.count <= Link.addressesMax, history.servers.allSatisfy({ $0.utf8.count <= 4 })
        else { return nil }
        self = history
    }

    /// A copy in another network may have the addresses of its original, and call from there.
    func servers(isDialed: Bool) -> [String] { self.far.isCopy && !isDialed ? [] : self.servers }

    var headers: [PeerHeader] { [PeerHeader(Self.headerName, String(decoding: LinkJSON.bytes(self), as: UTF8.self))] }

    func attached(to request: PeerRequest) -> PeerRequest {
        var request: PeerRequest = request
        request.http.headers = self.headers
        return request
    }
}

/// The response to `exists` and `end`, for a visitor that has sent its history.
struct DeletionResponse: Codable, Sendable {
    var exists: Bool?
    var history: PeerHistory?

    private enum CodingKeys: String, CodingKey { case exists, history }
}

extension DeletionResponse {
    /// Release 0.6.0 responds with only a Boolean, or with an empty object.
    init(from decoder: any Decoder) throws {
        if let exists = try? decoder.singleValueContainer().decode(Bool.self) {
            self.init(exists: exists, history: nil)
            return
        }
        let fields: KeyedDecodingContainer<CodingKeys> = try decoder.container(keyedBy: CodingKeys.self)
        let exists: Bool? = try fields.decodeIfPresent(Bool.self, forKey: .exists)
        let history: PeerHistory? = try fields.decodeIfPresent(PeerHistory.self, forKey: .history)
        self.init(exists: exists, history: history)
    }
}
