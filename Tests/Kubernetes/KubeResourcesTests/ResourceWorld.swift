import HCL
import JSON
import KubeMapping
import KubeResources
import MeshPolicy
import Testing

let permissions = ResourcePermissions(
    grants: NameGrants(["shop": ["web", "api"], "bank": ["vault", "api"], "wide": ["*"]]), releaseNamespace: "serai")

func manifest(
    _ kind: ResourceKind, _ key: String, spec: String, created: Int = 0, migrates: Bool = false
) throws -> JSONValue {
    let parts = key.split(separator: "/")
    return try JSONValue.parse(
        """
        {"kind": "\(kind.rawValue)", "spec": \(spec), "metadata": {"namespace": "\(parts[0])", "name": "\(parts[1])",
         "generation": 1, "creationTimestamp": "\(100_000 + created)",
         "annotations": {"consul.hashicorp.com/migrate-entry": "\(migrates)"}}}
        """)
}

func intentions(to destination: String, from source: String, action: String = "allow") -> String {
    #"{"destination": {"name": "\#(destination)"}, "sources": [{"name": "\#(source)", "action": "\#(action)"}]}"#
}

/// The entries of one kind, as servers store and show them.
struct Servers {
    var kind = ResourceKind.serviceIntentions
    var entries: [String: ConfigEntry] = [:]
    var index: UInt64 = 0

    func stored() throws -> [String: StoredEntry] {
        try self.entries.mapValues { StoredEntry(try JSONValue.parse($0.shown()), of: self.kind) }
    }

    mutating func write(_ json: JSONValue) throws {
        var entry = try ConfigEntry(reading: HCLValue(json: json))
        self.index += 1
        entry.modifyIndex = self.index
        self.entries[entry.documentName] = entry
    }

    mutating func writeByHand(to destination: String, from source: String) throws {
        try self.write(
            JSONValue.parse(
                """
                {"Kind": "service-intentions", "Name": "\(destination)", "Sources": [{"Name": "\(source)", "Action": "allow"}]}
                """))
    }

    func source(_ destination: String) -> String? { self.entries[destination]?.intentions.first?.source }
}

/// The resources of one Kubernetes, by key.
struct Cluster {
    var name = "east"
    var definition = "first"
    var resources: [String: JSONValue] = [:]

    mutating func apply(_ key: String, _ spec: String, migrates: Bool = false) throws {
        self.resources[key] = try manifest(
            .serviceIntentions, key, spec: spec, created: self.resources.count, migrates: migrates)
    }

    /// One pass of the controller. Returns the number of changes of entries.
    @discardableResult
    mutating func pass(_ servers: inout Servers) throws -> Int {
        let plan = ResourcePlanner(permissions: permissions, datacenter: "dc1", clusterName: self.name).plan(
            resources: self.resources.values.map(ConfigResource.init), stored: try servers.stored(),
            definition: self.definition)
        for change in plan.writes + plan.deletions {
            #expect(change.modifyIndex == servers.entries[change.name]?.modifyIndex ?? 0)
            if let body = change.body {
                try servers.write(JSONValue.parse(body))
            } else {
                servers.entries[change.name] = nil
            }
        }
        for (resource, status) in plan.statuses {
            self.resources[resource.meta.key] = self.resources[resource.meta.key].map {
                Manifest.setting("status", to: status.patch(at: "now")["status"], in: $0)
            }
        }
        return plan.writes.count + plan.deletions.count
    }

    mutating func settle(_ servers: inout Servers) throws {
        try self.pass(&servers)
        #expect(try self.pass(&servers) == 0)
    }

    func reason(_ key: String) -> String? {
        self.resources[key]?["status"]["conditions"].elements.first?["reason"].text
    }
}
