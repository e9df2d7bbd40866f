import JSON
import MeshPolicy

/// Bounds the work for the extensions of one proxy. An agent configures its proxies in turn, so the others wait for that work.
enum ExtensionBudget {
    /// For each direction.
    private static let maxWork: Int = 8_192

    /// The extensions that a proxy applies. The first that does not fit stays with a `problem`, and later ones are left out.
    /// If one of those fails closed, it alone stays, and denies all calls of its direction.
    /// - Parameter chains: the number of filter chains that get each inbound, and each outbound extension.
    static func fit(
        _ all: [EnvoyExtension], proxyType: String, chains: (inbound: Int, outbound: Int)
    ) -> [EnvoyExtension] {
        var kept: [EnvoyExtension?] = all
        for (isInbound, copies) in [(true, chains.inbound), (false, chains.outbound)] {
            let places: [Int] = all.indices.filter { all[$0].proxyType == proxyType && all[$0].isInbound == isInbound }
            var (count, work): (Int, Int) = (0, 0)
            for place in places.prefix(EnvoyExtension.maxCount) {
                work += all[place].work(chains: copies, upstreams: chains.outbound)
                if work <= Self.maxWork { count += 1 }
            }
            let excess: ArraySlice<Int> = places.dropFirst(count)
            guard let named = excess.first(where: { all[$0].failsClosed }) ?? excess.first else { continue }
            var one: EnvoyExtension = all[named]
            for place in one.failsClosed ? places[...] : excess { kept[place] = nil }
            one.patches = []
            one.problem =
                "this proxy has room for \(count) of its \(places.count) \(isInbound ? "inbound" : "outbound") extensions. "
                + "Use fewer or smaller ones, or fewer upstreams"
            kept[named] = one
        }
        return kept.compactMap { $0 }
    }
}

extension EnvoyExtension {
    /// The unit is a small filter in one chain.
    fileprivate func work(chains: Int, upstreams: Int) -> Int {
        guard self.patches.isEmpty else {
            return self.patches.reduce(0) { $0 + ($1.services.isEmpty ? max(1, upstreams) : $1.services.count) } / 8
        }
        return chains * (1 + self.arguments.values.reduce(0) { $0 + $1.encodingCost } / 8_192)
    }
}

extension JSONValue {
    /// In bytes of text. A value of its own takes much longer than a byte does.
    fileprivate var encodingCost: Int {
        switch self {
        case .null, .bool, .number: 64
        case .string(let text): 64 + text.utf8.count
        case .array(let values): values.reduce(64) { $0 + $1.encodingCost }
        case .object(let fields): fields.reduce(64) { $0 + $1.name.utf8.count + $1.value.encodingCost }
        }
    }
}
