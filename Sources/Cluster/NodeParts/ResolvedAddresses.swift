import Sockets
import Transport
import Units

/// The current results of resolving addresses. A name may stand for several servers, for other ones than a minute ago,
/// or also for this node itself.
public struct ResolvedAddresses: Sendable {
    /// `address:port`, without duplicates.
    public var found: [String] = []
    /// Names that could not be resolved.
    public var unknown: [String] = []

    /// The time limit for name servers.
    private static let timeLimit = Nanoseconds.seconds(2)
    private static let limit = 128

    /// Resolves all names in parallel and keeps their order. The servers behind one name are in random order, so that
    /// not all nodes begin with the same one.
    public static func of(_ addresses: [String]) async -> ResolvedAddresses {
        let answers = await withTaskGroup(of: (Int, [String]?).self) { group in
            for (position, address) in addresses.enumerated() {
                group.addTask {
                    (position, try? await NameLookups.shared.places(of: address, within: Self.timeLimit))
                }
            }
            return await group.reduce(into: [Int: [String]]()) { $0[$1.0] = $1.1 }
        }
        var places = ResolvedAddresses()
        for (position, address) in addresses.enumerated() {
            let found = answers[position] ?? []
            if found.isEmpty { places.unknown.append(address) }
            for one in found.shuffled() where !places.found.contains(one) && places.found.count < Self.limit {
                places.found.append(one)
            }
        }
        return places
    }
}
