/// Where a service runs, for locality-aware routing (see Consul's documentation). A zone belongs to a region.
public struct Locality: Sendable, Equatable, Codable {
    public var region: String
    public var zone: String

    public init(region: String, zone: String = "") {
        self.region = region
        self.zone = zone
    }
}
