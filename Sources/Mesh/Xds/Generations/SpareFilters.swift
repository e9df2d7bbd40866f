import EnvoyMessages
import EnvoyProtocol
import SwiftProtobuf

/// Brings new extensions to open connections.
///
/// A connection keeps the list of filters that it began with, but their settings can change. So a chain has spare filters that do
/// nothing. They get the settings of the extensions that its successor has and it lacks.
enum SpareFilters {
    static let prefix: String = "spare:"

    /// Only messages with required fields fail to encode.
    static func idle(_ name: String) -> EncodedResource? { try? .filter(name, EnvoyHTTPRBAC()) }

    fileprivate static let types: [String] = ["rbac.v3.RBAC", "lua.v3.Lua", "ext_authz.v3.ExtAuthz", "wasm.v3.Wasm"]
        .map { "type.googleapis.com/envoy.extensions.filters.http." + $0 }
}

func isExtension(filter name: String) -> Bool {
    name.hasPrefix(MeshName.guardPrefix) || name.hasPrefix(MeshName.extensionPrefix)
}

extension EnvoyHttpConnectionManager {
    /// Adds some before each of the first extensions, and after the last one. Chains with the same extensions share them.
    mutating func addSpareFilters(isOutbound: Bool) throws {
        // A check would share the spares of the public listener, and so get its guards.
        if self.statPrefix.hasPrefix(ExposedCheck.prefix) { return }
        let names: [String] = self.httpFilters.map(\.name)
        let own: [String] = names.filter(isExtension)
        let isInbound: Bool =
            names.contains(EnvoyHttpFilter.accessName) && !self.statPrefix.hasPrefix("upstream.")
        guard isInbound || isOutbound else { return }
        let scope: String = try Google_Protobuf_StringValue("\(isInbound) \(own)").shortHash
        let end: Int = names.lastIndex(where: isExtension).map { $0 + 1 } ?? names.count - 1
        if isInbound, own.isEmpty {
            // The second check of the rules. It finds them in the route by this name, and is an empty script until it is needed.
            let check: EnvoyHttpFilter = try EnvoyHttpFilter(
                spare: EnvoyHttpFilter.accessName, EnvoyLua(), types: Array(SpareFilters.types.prefix(2)))
            self.httpFilters.insert(check, at: end)
        }
        let places: [Int] = names.indices.filter { isExtension(filter: names[$0]) }
        let gaps: [Int] = Array(places.prefix(3)) + [end]
        // A sidecar may have a thousand outbound chains.
        let count: Int = isInbound ? 3 : 2
        for (gap, place) in gaps.enumerated().reversed() {
            for number in (0..<count).reversed() {
                // Filters are sent in the order of their names.
                let name: String = "\(SpareFilters.prefix)\(scope):\(gap)\(number)"
                self.httpFilters.insert(
                    try EnvoyHttpFilter(spare: name, EnvoyHTTPRBAC(), types: SpareFilters.types), at: place)
            }
        }
    }
}

extension EnvoyHttpFilter {
    /// A filter that has these settings until it gets others.
    init(spare name: String, _ idle: some Message, types: [String] = []) throws {
        self.init()
        self.name = name
        self.configDiscovery = EnvoyExtensionConfigSource(of: type(of: idle))
        if !types.isEmpty { self.configDiscovery.typeUrls = types }
        self.configDiscovery.defaultConfig = try Google_Protobuf_Any(encoding: idle)
        self.configDiscovery.applyDefaultConfigWithoutWarming = true
    }
}

extension ChainGenerations.Chain {
    /// The extensions that its spare filters must run, by the spare's name. Nil if it has no room for a guard.
    func spares(following successor: Self) -> [String: String]? {
        let wanted: [String] = successor.extensions.filter(isExtension)
        var rest: ArraySlice<String> = self.extensions[...]
        var found: [String: String] = [:]
        for name in wanted {
            if self.extensions.contains(name) {
                if let place = rest.firstIndex(of: name) { rest = rest[(place + 1)...] }
                continue
            }
            rest = rest.drop { isExtension(filter: $0) && !wanted.contains($0) }
            guard let spare = rest.popFirst(), spare.hasPrefix(SpareFilters.prefix) else {
                let guards: [String] = wanted.filter { $0.hasPrefix(MeshName.guardPrefix) }
                return Set(guards).isSubset(of: self.extensions) ? [:] : nil
            }
            found[spare] = name
        }
        return found
    }
}

extension AdsSession {
    /// Gives each of the client's chains the extensions of the target. New ones begin before old ones end.
    /// - Returns: the drain filters of the chains whose spares are in use.
    mutating func addSpareFilters(to target: inout ResourceSet) -> Set<String> {
        let filters: Subscription = self[.filter]
        // The extensions and spares of each chain, by its drain filter.
        var chains: [String: [String]] = [:]
        // These keep their settings for now.
        var frozen: Set<String> = []
        for (listener, resource) in target[.listener] {
            guard let wanted = resource.generations else { continue }
            var known: [ChainGenerations.Chain] = wanted.current
            if let held = self.heldChains(of: listener) { known += held.current + held.earlier }
            known += self[.listener].underway?.resources[listener]?.generations?.current ?? []
            known.removeAll { $0.extensions.isEmpty || chains[$0.drainFilter ?? ""] != nil }
            for (chain, successor) in wanted.successors(of: known) {
                chains[chain.drainFilter ?? ""] = chain.extensions
                guard let spares = chain.spares(following: successor) else {
                    frozen.formUnion(chain.extensions)
                    continue
                }
                for (spare, name) in spares {
                    guard let original = target[.filter][name] else { continue }
                    target[.filter][spare] = try? filters.form(of: original).renamed(spare)
                }
            }
        }
        let names: Set<String> = filters.names.intersection(chains.values.joined())
        let pending: Set<String> = names.filter { name in
            guard let wanted = target[.filter][name] else { return false }
            return filters.held[name]?.version != filters.form(of: wanted).version
        }
        let spares: Set<String> = names.filter { $0.hasPrefix(SpareFilters.prefix) }
        let busy: Set<String> = spares.filter { name in
            guard let held = filters.held[name] else { return false }
            return held.version != SpareFilters.idle(name)?.version
        }
        let active: Set<String> = busy.union(spares.filter { target[.filter][$0] != nil })
        var unsettled: Set<String> = []
        for (drain, own) in chains where !pending.isDisjoint(with: own) {
            frozen.formUnion(own)
            let changing: Set<String> = pending.intersection(own)
            let replaced: Set<String> = changing.intersection(busy)
            // An extension may be moving to another filter, so that one changes first.
            if replaced != changing { for name in replaced { target[.filter][name] = nil } }
            if replaced.count > 1 || self.unsettledChains.contains(drain) { unsettled.insert(drain) }
        }
        self.unsettledChains = unsettled
        for name in names where target[.filter][name] == nil && !frozen.contains(name) {
            target[.filter][name] = SpareFilters.idle(name)
        }
        let check: String = EnvoyHttpFilter.accessName
        if !active.isEmpty {
            target[.filter][check] = try? .filter(check, EnvoyHTTPRBAC())
        } else if self.knowsAllChains {
            target[.filter][check] = try? .filter(check, EnvoyLua())
        }
        return Set(chains.filter { !active.isDisjoint(with: $0.value) }.keys)
    }
}

extension EncodedResource {
    /// The same settings for another filter.
    fileprivate func renamed(_ name: String) throws -> EncodedResource {
        var settings: EnvoyTypedExtensionConfig = try .init(serializedBytes: self.message.resource.value)
        settings.name = name
        var result: EncodedResource = try .init(name, settings, clusters: self.clusters)
        for form in self.plainer { result.addPlainer(try form.renamed(name)) }
        return result
    }
}
