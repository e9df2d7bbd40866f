import EnvoyProtocol
import FoundationEssentials
import LocalAgent
import SwiftProtobuf

extension AdsSession {
    /// Nil if the client has accepted all those of the resources that contain intentions.
    /// - Parameter prefix: of the names of the listeners and routes for inbound calls.
    func obstacle(toIntentionsIn resources: ResourceSet, prefix: String) -> HeldIntentions.Obstacle? {
        func lacks(_ kind: ResourceType, _ prefix: String) -> Bool {
            resources[kind].contains { name, resource in
                name.hasPrefix(prefix) && self[kind].held[name]?.version != resource.version
                    && !self[kind].holdsPlainerForm(of: resource)
            }
        }
        var isBehind: Bool = lacks(.route, prefix) || lacks(.filter, MeshName.tokens(route: prefix))
        if !isBehind, resources[.filter].keys.contains(where: { $0.hasPrefix(MeshName.gatePrefix) }) {
            // A gate comes with its listener. Envoy uses an accepted listener only once it has all its filters.
            isBehind =
                lacks(.listener, prefix) || lacks(.filter, MeshName.gatePrefix) || self[.filter].underway != nil
                || lacks(.secret, MeshName.callersPrefix)
        }
        guard isBehind else { return nil }
        let isRejected: Bool = Self.usingClusters.contains { self[$0].refusals.keys.contains { $0.hasPrefix(prefix) } }
        return isRejected ? .rejected : .unconfirmed
    }

    /// A deny renames its `ConnectionGate`, so it needs a new listener. While a listener is refused or waits for a cluster, the
    /// old gate gets the new rules, too. Then at least new connections are denied.
    func addGatesOfBlockedListeners(to target: inout ResourceSet) {
        let old: Set<String> = self[.filter].names.filter {
            $0.hasPrefix(MeshName.gatePrefix) && target[.filter][$0] == nil
        }
        guard !old.isEmpty, self[.cluster].isOpen,
            !self[.listener].refusals.isEmpty
                || target[.listener].values.contains(where: { !self.isReady(.listener, $0) })
        else { return }
        func stem(_ name: String) -> Substring { name[..<(name.lastIndex(of: ":") ?? name.endIndex)] }
        let current: [Substring: EncodedResource] = Dictionary(target[.filter].map { (stem($0.key), $0.value) }) { $1 }
        for name in old {
            guard let gate = current[stem(name)],
                var settings = try? EnvoyTypedExtensionConfig(serializedBytes: gate.message.resource.value)
            else { continue }
            settings.name = name
            target[.filter][name] = try? EncodedResource(name, settings)
        }
    }
}
