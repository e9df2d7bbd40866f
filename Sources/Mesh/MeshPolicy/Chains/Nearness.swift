import JSON

/// The place from which DNS and proxies measure how near an instance is.
public struct Nearness: Sendable, Hashable {
    private let region: String
    private let zone: String

    public init(region: String, zone: String) { (self.region, self.zone) = (region, zone) }

    /// - Parameter json: the `Locality` of a service. Without a region, the result is nil.
    public init?(locality json: [UInt8]) {
        if json.isEmpty { return nil }
        func text(_ field: StaticString) -> String { JSONScan.scalar(field, in: json).flatMap(JSONScan.text) ?? "" }
        self.init(region: text("Region"), zone: text("Zone"))
        if self.region.isEmpty { return nil }
    }

    /// For people.
    public var text: String { self.zone.isEmpty ? self.region : "\(self.region)/\(self.zone)" }

    /// Three lists: the instances in this zone, the others in this region, and the rest.
    public func tiers<Instance>(of instances: [Instance], locality: (Instance) -> [UInt8]) -> [[Instance]] {
        self.tiers(of: instances, at: instances.map { Nearness(locality: locality($0)) })
    }

    /// - Parameter places: one for each instance.
    public func tiers<Instance>(of instances: [Instance], at places: [Nearness?]) -> [[Instance]] {
        var tiers: [[Instance]] = [[], [], []]
        for (instance, other) in zip(instances, places) {
            let isInZone: Bool = other == self && !self.zone.isEmpty
            tiers[isInZone ? 0 : other?.region == self.region ? 1 : 2].append(instance)
        }
        return tiers
    }
}

extension ConfigEntry {
    /// True if it turns `PrioritizeByLocality` on.
    public var prefersNearby: Bool { self.fields.object("PrioritizeByLocality").text("Mode") == "failover" }
}
