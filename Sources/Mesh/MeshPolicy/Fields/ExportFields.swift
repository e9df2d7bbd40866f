import Registry
import Units

// What `exported-services` may contain. `ExportedServices` reads it.

extension ConfigEntry.Kind {
    static let exportedServicesFields: [EntryField] = EntryField.list(
        "Services", EntryField.text("Name").always, EntryField.list("Consumers", EntryField.text("Peer"))
    ).always
}

extension ConfigEntry {
    /// Why the API refuses an `exported-services` entry. `validate` accepts it, so that an agent still starts with a bootstrap
    /// entry that was written for an earlier version.
    public var exportProblem: String? {
        guard self.kind == .exportedServices else { return nil }
        var checks: EntryChecks = .init()
        for (place, service) in self.fields.list("Services").enumerated() {
            let path: String = "Services[\(place)]"
            checks.demand(!service.text("Name").isEmpty, path, "service name cannot be empty")
            checks.demand(!service.list("Consumers").isEmpty, path, "must have at least one consumer")
            for (place, consumer) in service.list("Consumers").enumerated() {
                checks.demand(
                    consumer.peer != "*", "\(path).Consumers[\(place)]",
                    "exporting to all peers (wildcard) is not supported")
            }
        }
        return checks.problem
    }

    /// True if the entry leads the calls of its service elsewhere.
    fileprivate var reroutes: Bool {
        self.kind == .serviceRouter || self.kind == .serviceSplitter || self.fields.has("Redirect")
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func exports(_ fields: EntryFields) {
        for (place, service) in fields.list("Services").enumerated() {
            let path: String = "Services[\(place)]"
            let name: String = service.text("Name").asciiLowercased
            self.note(name == "consul", path, "the service consul is never exported")
            self.note(name.isEmpty || name != "*" && name.contains("*"), path, "Name must be a service, or * alone")
            self.note(service.list("Consumers").isEmpty, path, "it has no consumer")
            for (place, consumer) in service.list("Consumers").enumerated() {
                self.note(
                    !Place.isPeerName(consumer.text("Peer")), "\(path).Consumers[\(place)]",
                    "Peer must be the name of one peer, in lower case")
            }
        }
    }
}

extension Registry {
    /// The routers, splitters and redirects of exported services, as far as this write concerns them. Calls from peers pass them by.
    public func entriesSkippedByPeers(writing entry: ConfigEntry) -> [ConfigEntry] {
        let isExport: Bool = entry.kind == .exportedServices
        guard isExport || entry.reroutes else { return [] }
        let exported: ExportedServices = isExport ? ExportedServices(entry) : self.exportedServices
        let peers: [String] = exported.peers
        let kinds: [ConfigEntry.Kind] = [.serviceRouter, .serviceSplitter, .serviceResolver]
        let entries: [ConfigEntry] = isExport ? kinds.flatMap { self.configEntries($0).value } : [entry]
        return entries.filter { one in one.reroutes && peers.contains { exported.exports(one.documentName, to: $0) } }
    }
}
