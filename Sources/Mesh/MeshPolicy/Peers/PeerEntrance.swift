import JSON

/// Where peers enter a mesh gateway. The exporter announces only this place, and the gateway has only exported names there.
public enum PeerEntrance: Sendable, Equatable {
    /// At the tagged address `PeerEntrance.tag`.
    case own
    /// At the gateway's usual listeners.
    case shared
    case closed(reason: String)

    /// Names the tagged address, and the bind address behind it.
    public static let tag: String = "peering"
    public static let bindKey: String = "envoy_gateway_bind_addresses"
    public static let advice: String =
        "Give it a separate port for peers, with -peering-address or the tagged address \"peering\""

    /// Only ports are compared, because two addresses may lead to one listener.
    /// - Parameters:
    ///   - tagged: the ports of the tagged addresses.
    ///   - bound: the setting `bindKey`.
    public init(port: Int, tagged: [String: Int], bound: JSONValue?, isLinked: Bool) {
        var tagged: [String: Int] = tagged
        var binds: [String: Int] = (bound?.fields ?? [:]).mapValues { Int(clamping: $0.fields["port"]?.integer ?? 0) }
        let bind: Int? = binds.removeValue(forKey: Self.tag)
        guard let announced = tagged.removeValue(forKey: Self.tag) else {
            if bind != nil {
                self = .closed(reason: "it has a bind address for peers, but no address to announce")
            } else {
                self = isLinked ? .closed(reason: "its listener has the names of linked datacenters") : .shared
            }
            return
        }
        let taken: Set<Int> = Set(tagged.values).union(binds.values).union([port])
        let wanted: [Int] = [announced, bind == 0 ? announced : bind ?? announced]
        let isFree: Bool = wanted.allSatisfy { (1...65_535).contains($0) && !taken.contains($0) }
        self = isFree ? .own : .closed(reason: "its address for peers has no port, or that of another address")
    }
}
