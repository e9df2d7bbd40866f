import JSON
import KubeMapping

/// The condition `Synced` of a resource.
public struct ResourceStatus: Sendable, Equatable {
    /// The first two are Consul's.
    public enum Reason: String, Sendable {
        case refusedByServers = "ConsulAgentError"
        case foreignEntry = "ExternallyManagedConfigError"
        case invalid = "InvalidSpec"
        case notGranted = "NameRefused"
        case duplicate = "DuplicateResource"
    }

    public let isSynced: Bool
    public let reason: String
    public let message: String
    /// Nil if the CRD has no such field. Consul's have none.
    let generation: Int64?

    /// - Parameter reason: nil if the entry is as the resource says.
    public init(of resource: ConfigResource, _ reason: Reason?, _ message: String) {
        self.isSynced = reason == nil
        self.reason = reason?.rawValue ?? ""
        self.message = String(message.prefix(1000))
        self.generation = resource.generation
    }

    init?(of object: JSONValue) {
        guard let condition = object["status"]["conditions"].elements.first(where: { $0["type"].text == "Synced" })
        else { return nil }
        self.isSynced = condition["status"].text == "True"
        self.reason = condition["reason"].text ?? ""
        self.message = condition["message"].text ?? ""
        self.generation = condition["observedGeneration"].integer
    }

    /// True if the resource has this status already.
    public func isShown(by resource: ConfigResource) -> Bool {
        guard let shown: ResourceStatus = resource.status else { return false }
        return (shown.isSynced, shown.reason, shown.message) == (self.isSynced, self.reason, self.message)
            && (shown.generation ?? self.generation) == self.generation
    }

    /// A merge patch for the subresource `status`.
    /// - Parameter time: in RFC 3339.
    public func patch(at time: String) -> JSONValue {
        var condition: [String: JSONValue] = JSONValue(texts: [
            "type": "Synced", "status": self.isSynced ? "True" : "False", "reason": self.reason,
            "message": self.message, "lastTransitionTime": time,
        ]).fields
        condition["observedGeneration"] = self.generation.map { JSONValue.number(String($0)) }
        var status: [String: JSONValue] = ["conditions": .array([JSONValue(condition)])]
        if self.isSynced { status["lastSyncedTime"] = .string(time) }
        return JSONValue(["status": JSONValue(status)])
    }
}

extension ConfigResource {
    /// True if its status says so of the present `spec`.
    var isSynced: Bool {
        self.status?.isSynced == true && (self.status?.generation ?? self.generation) == self.generation
    }

    /// The reason in its status. Nil unless that says that the resource is not synced.
    public var problem: String? { self.status?.isSynced == false ? self.status?.reason : nil }
}
