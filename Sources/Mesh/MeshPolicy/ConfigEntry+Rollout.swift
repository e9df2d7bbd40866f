import Registry
import Units

// The settings that need the consent of the `mesh` entry, or nodes of a version that knows them.

extension ConfigEntry {
    /// The feature level of permissive mutual TLS, extensions, `SDS` and `Peer`. Older versions would ignore them.
    public static let extensionsLevel: UInt32 = 7

    public var isPermissive: Bool { self.fields.text("MutualTLSMode") == "permissive" }

    fileprivate var hasSDS: Bool {
        let listeners: [EntryFields] = self.fields.list("Listeners")
        return ([self.fields] + listeners + listeners.flatMap { $0.list("Services") }).contains(where: \.namesSDS)
    }

    /// True if the entry changes calls to a peer. Older versions would apply it to the local service of that name.
    fileprivate var callsPeer: Bool {
        let overrides: [EntryFields] = self.fields.object("UpstreamConfig").list("Overrides")
        return (self.chainedTargets + overrides).contains { $0.has("Peer") }
    }

    /// The level that the cluster must have before it stores this entry.
    public var featureLevel: UInt32 {
        let isNew: Bool = self.hasSDS || self.isPermissive || !self.fields.list("EnvoyExtensions").isEmpty
        let namesPeer: Bool = self.callsPeer || self.fields.list("Sources").contains { $0.has("Peer") }
        return isNew || namesPeer ? Self.extensionsLevel : Registry.documentsLevel
    }
}

extension Registry {
    /// The services whose `service-defaults` are permissive, in lower case. `*` stands for the `proxy-defaults`.
    public var permissiveServices: [String] {
        let own: [String] = self.configEntries(.serviceDefaults).value.filter(\.isPermissive).map(\.documentName)
        return self.configEntry(.proxyDefaults, "global").value?.isPermissive == true ? [Intention.anyone] + own : own
    }

    /// True if an entry needs `ConfigEntry.extensionsLevel`.
    public var needsExtensionsLevel: Bool {
        let kinds: [ConfigEntry.Kind] = [
            .proxyDefaults, .serviceDefaults, .ingressGateway, .apiGateway, .serviceIntentions, .serviceResolver,
        ]
        return kinds.contains { kind in
            self.configEntries(kind).value.contains { $0.featureLevel >= ConfigEntry.extensionsLevel }
        }
    }
}

extension ServiceGraph {
    var rolloutConflict: String? { self.permissiveConflict ?? self.agentConflict }

    /// An entry that is permissive already may stay so.
    private var permissiveConflict: String? {
        guard let entry, entry.isPermissive,
            self.registry.configEntry(entry.kind, entry.name).value?.isPermissive != true,
            self.registry.configEntry(.mesh, "mesh").value?.fields.flag("AllowEnablingPermissiveMutualTLS") != true
        else { return nil }
        return
            "cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry"
    }

    /// The feature level says nothing about client agents, and each of them configures its own proxies.
    private var agentConflict: String? {
        guard let entry, entry.hasSDS || entry.callsPeer || !entry.fields.list("EnvoyExtensions").isEmpty else {
            return nil
        }
        var nodes: [Node] = []
        if entry.kind == .proxyDefaults || entry.kind == .serviceResolver {
            nodes = self.registry.allNodes().value
        } else {
            for instance in self.registry.instances(ofMeshService: entry.name).value { nodes.append(instance.node) }
            for instance in self.registry.instances(ofService: entry.name).value { nodes.append(instance.node) }
        }
        guard nodes.contains(where: { self.ignoresExtensions($0) }) else { return nil }
        let field: String = entry.hasSDS ? "SDS" : entry.callsPeer ? "Peer" : "EnvoyExtensions"
        return "\(field): some agents have an older version that would ignore this field: upgrade them first"
    }

    private func ignoresExtensions(_ node: Node) -> Bool {
        guard self.registry.check(Registry.agentCheckID, onNode: node.name) != nil else { return false }
        guard let version = node.meta[SeraiVersion.metaKey] else { return true }
        return version.hasPrefix("0.3.") || version == "0.4.0" || version == "0.4.0+dev"
    }
}
