import Registry
import Units

// Permissive mutual TLS, which needs the consent of the `mesh` entry.

extension ConfigEntry {
    public var isPermissive: Bool { self.fields.text("MutualTLSMode") == "permissive" }
}

extension Registry {
    /// The services whose `service-defaults` are permissive, in lower case. `*` stands for the `proxy-defaults`.
    public var permissiveServices: [String] {
        let own: [String] = self.configEntries(.serviceDefaults).value.filter(\.isPermissive).map(\.documentName)
        return self.configEntry(.proxyDefaults, "global").value?.isPermissive == true ? [Intention.anyone] + own : own
    }
}

extension ServiceGraph {
    /// An entry that is permissive already may stay so.
    var permissiveConflict: String? {
        guard let entry, entry.isPermissive,
            self.registry.configEntry(entry.kind, entry.name).value?.isPermissive != true,
            self.registry.configEntry(.mesh, "mesh").value?.fields.flag("AllowEnablingPermissiveMutualTLS") != true
        else { return nil }
        return
            "cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry"
    }
}
