import APIAnswers
import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import Protocol
import Registry
import Units

/// The operator's routes for Autopilot, and those that make no sense without gossip (see Consul's API documentation,
/// "Operator").
enum AutopilotHandlers {
    static func configuration(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let options = try ReadOptions(request.query, api.settings)
        let (settings, document) = AutopilotSettings.stored(in: try await api.view(options.consistency).registry)
        return .json(request, encoding: AutopilotConfiguration(settings, document))
    }

    /// The body replaces all settings. As in Consul, missing fields become zero.
    static func configure(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let index = try request.query.first("cas").map { text throws(APIError) in
            guard let index = UInt64(text) else {
                throw APIError(400, "Error parsing cas value: strconv.ParseUint: parsing \"\(text)\": invalid syntax")
            }
            return index
        }
        let settings = try request.decode("Error parsing autopilot config: ") { json throws(JSONError) in
            try self.settings(json)
        }
        let isWritten = try await api.write(request, needs: .write(.operator)) { documents throws(ClusterError) in
            try await documents.put(settings.document, ifModifiedAt: index)
        }
        return .bool(request, isWritten)
    }

    static func setVoters(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let count: UInt32 = try request.decode { json throws(JSONError) in
            let fields: JSONFields = try JSONFields(json, type: "IntendedVoters")
            try fields.refuseOthers(than: ["Voters"])
            return try fields.count("Voters")
        }
        guard Int(count) >= IntendedVoters.minimum else {
            throw APIError(400, "Voters must be at least \(IntendedVoters.minimum)")
        }
        let voters: Int = try await OperatorHandlers.status(api).configuration.voters.count
        guard Int(count) <= IntendedVoters.most(withVoters: voters) else {
            throw APIError(400, "the cluster has \(voters) of these \(count) voters: add the new servers first")
        }
        let registry: Registry = try await api.view(.default).registry
        var intended: IntendedVoters = IntendedVoters(in: registry) ?? IntendedVoters()
        intended.count = Int(count)
        let document: Document = intended.document(in: registry)
        let isWritten: Bool = try await api.write(request, needs: .write(.operator)) { documents throws(ClusterError) in
            try await documents.put(document)
        }
        return .bool(request, isWritten)
    }

    private static func settings(_ json: JSONValue) throws(JSONError) -> AutopilotSettings {
        let fields = try JSONFields(json, type: "api.AutopilotConfiguration")
        try json.refuseSetFields(besides: [
            "CleanupDeadServers", "LastContactThreshold", "MaxTrailingLogs", "MinQuorum", "ServerStabilizationTime",
            "RedundancyZoneTag", "DisableUpgradeMigration", "UpgradeVersionTag", "CreateIndex", "ModifyIndex",
        ])
        var settings = AutopilotSettings()
        settings.cleanupDeadServers = try fields.bool("CleanupDeadServers")
        settings.lastContactThreshold = try fields.duration("LastContactThreshold") ?? .zero
        settings.maxTrailingLogs = try fields.uint64("MaxTrailingLogs")
        settings.minQuorum = try fields.uint64("MinQuorum")
        settings.serverStabilizationTime = try fields.duration("ServerStabilizationTime") ?? .zero
        settings.redundancyZoneTag = try fields.string("RedundancyZoneTag")
        settings.disableUpgradeMigration = try fields.bool("DisableUpgradeMigration")
        settings.upgradeVersionTag = try fields.string("UpgradeVersionTag")
        return settings
    }

    /// Servers and agents use mutual TLS. There is no gossip, so there are no gossip keys.
    static func keyring(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        if let text = request.query.first("relay-factor"), !text.isEmpty, !(0...5).contains(Int(text) ?? -1) {
            throw APIError(400, "Invalid relay-factor: Relay factor must be in range: [0, 5]")
        }
        if request.method != .get && request.method != .head {
            _ = try request.decode { json throws(JSONError) in
                try JSONFields(json, type: "agent.keyringArgs").string("Key")
            }
        }
        throw APIError(
            500,
            "Keyring is empty (encryption not enabled): Serai has no gossip, its servers and agents use mutual TLS"
        )
    }

    static func usage(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let options = try ReadOptions(request.query, api.settings)
        let view = try await api.view(options.consistency)
        let usage = CatalogUsage(
            view, datacenter: api.cluster.identity.datacenter, consistency: options.consistencyName.description)
        return .json(request, mark: ReadHeaders(view, index: view.registry.shownIndex), encoding: usage)
    }
}
