import JSON
import KubeMapping

/// A compare-and-set of one entry.
public struct EntryChange: Sendable, Equatable {
    public let name: String
    /// 0 if the entry must not exist.
    public let modifyIndex: UInt64
    /// Nil deletes the entry.
    public let body: [UInt8]?
    /// The resource that asks for a write.
    public let resource: ConfigResource?
    /// For a deletion: `NAMESPACE/NAME` of the resource that has written the entry.
    public var formerResource: String = ""

    /// The resource's status may change between two attempts.
    public func repeats(_ other: EntryChange) -> Bool {
        (self.name, self.modifyIndex) == (other.name, other.modifyIndex) && self.body == other.body
    }
}

/// Compares the resources of one kind with its stored entries. These rules always hold:
///
/// - An entry changes only for a resource whose namespace may configure it. The oldest such resource counts.
/// - An invalid resource keeps its last good entry.
/// - Only an entry that was written for the present CRD is deleted.
/// - Two clusters never take an entry from each other in turns.
public struct ResourcePlanner: Sendable {
    public struct Plan: Sendable {
        public var writes: [EntryChange] = []
        public var deletions: [EntryChange] = []
        /// Of each resource that waits for no write.
        public var statuses: [(resource: ConfigResource, status: ResourceStatus)] = []

        public init() {}

        fileprivate mutating func tell(_ resource: ConfigResource, _ reason: ResourceStatus.Reason?, _ text: String) {
            self.statuses.append((resource, ResourceStatus(of: resource, reason, text)))
        }
    }

    private let permissions: ResourcePermissions
    private let datacenter: String
    private let clusterName: String

    public init(permissions: ResourcePermissions, datacenter: String, clusterName: String) {
        self.permissions = permissions
        self.datacenter = datacenter
        self.clusterName = clusterName
    }

    /// - Parameters:
    ///   - resources: all of one kind, in all namespaces.
    ///   - stored: all entries of that kind, by name.
    ///   - definition: the uid of the CRD.
    public func plan(resources: [ConfigResource], stored: [String: StoredEntry], definition: String) -> Plan {
        var plan = Plan()
        var holders: [String: String] = [:]
        var failing: Set<String> = []
        let living: [ConfigResource] = resources.filter { !$0.meta.isTerminating }
        for resource in living.sorted(by: Self.isOlder) {
            if let refusal = self.permissions.refusalOfName(of: resource) {
                failing.insert(resource.meta.key)
                plan.tell(resource, .notGranted, refusal)
            } else if let holder = holders[resource.entryName], !resource.entryName.isEmpty {
                failing.insert(resource.meta.key)
                plan.tell(resource, .duplicate, "the older resource \(holder) configures this entry: merge the two")
            } else {
                holders[resource.entryName] = resource.meta.key
                do throws(ConfigResource.Invalid) {
                    let entry: ConfigResource.Entry = try self.permissions.entry(of: resource)
                    self.compare(entry, of: resource, with: stored[resource.entryName], definition, &plan)
                } catch {
                    failing.insert(resource.meta.key)
                    plan.tell(resource, .invalid, error.text)
                }
            }
        }
        for name in stored.keys.sorted() where holders[name] == nil {
            guard let entry = stored[name], self.isOwn(entry), entry.meta[OwnerKey.definition] == definition,
                !failing.contains(entry.meta[OwnerKey.resource] ?? "")
            else { continue }
            plan.deletions.append(
                EntryChange(
                    name: name, modifyIndex: entry.modifyIndex, body: nil, resource: nil,
                    formerResource: entry.meta[OwnerKey.resource] ?? ""))
        }
        return plan
    }

    private static func isOlder(_ left: ConfigResource, _ right: ConfigResource) -> Bool {
        left.created != right.created ? left.created < right.created : left.meta.key < right.meta.key
    }

    private func isOwn(_ entry: StoredEntry) -> Bool {
        entry.meta[OwnerKey.datacenter] == self.datacenter && entry.meta[OwnerKey.cluster] == self.clusterName
    }

    private func compare(
        _ entry: ConfigResource.Entry, of resource: ConfigResource, with stored: StoredEntry?, _ definition: String,
        _ plan: inout Plan
    ) {
        var owner: [String: String] = [
            OwnerKey.source: "kubernetes", OwnerKey.datacenter: self.datacenter, OwnerKey.cluster: self.clusterName,
            OwnerKey.definition: definition, OwnerKey.resource: resource.meta.key,
        ]
        if resource.migrates { owner[OwnerKey.migrates] = "true" }
        if let stored {
            let isEqual: Bool = stored.content == entry.content
            let obstacle: String? = self.obstacle(toReplacing: stored, for: resource, isEqual: isEqual)
            if isEqual, stored.meta == owner || obstacle != nil {
                return plan.tell(resource, nil, entry.warnings.joined(separator: "; "))
            }
            if let obstacle { return plan.tell(resource, .foreignEntry, obstacle) }
        }
        let json: JSONValue
        do throws(JSONError) {
            json = try JSONValue.parse(entry.json)
        } catch {
            return plan.tell(resource, .invalid, "spec: \(error.text)")
        }
        plan.writes.append(
            EntryChange(
                name: resource.entryName, modifyIndex: stored?.modifyIndex ?? 0,
                body: Manifest.setting("Meta", to: JSONValue(texts: owner), in: json).encoded(), resource: resource))
    }

    private func obstacle(toReplacing stored: StoredEntry, for resource: ConfigResource, isEqual: Bool) -> String? {
        if self.isOwn(stored) { return nil }
        let advice: String = "To replace it, set the annotation \(Annotation.prefix)migrate-entry: \"true\""
        if let cluster = stored.meta[OwnerKey.cluster] {
            let place: String =
                "the entry belongs to the cluster \(cluster) of \(stored.meta[OwnerKey.datacenter] ?? "")"
            if stored.meta[OwnerKey.migrates] != nil {
                return "\(place), whose resource has migrate-entry. Remove that annotation, or delete the entry"
            }
            return resource.migrates ? nil : "\(place). \(advice)"
        }
        let source: String? = stored.meta[OwnerKey.source]
        let isConsuls: Bool = source == "kubernetes" && stored.meta[OwnerKey.datacenter] == self.datacenter
        // An edit by hand drops the owner, so the status tells that this resource had the entry.
        let wasSynced: Bool = source == nil && resource.isSynced
        if resource.migrates || isConsuls || wasSynced || isEqual && source == nil { return nil }
        return "the entry exists, and was not written by this cluster. \(advice)"
    }
}
