import AccessPolicy
import ClusterAPI
import Filter
import HCL
import HTTPAPI
import JSON
import Logging
import MeshPolicy
import Registry
import Units

/// `/v1/config…` (see Consul's API documentation, "Config").
enum ConfigHandlers {
    static func write(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let json = try request.json(Self.decodingFailed)
        let entry: ConfigEntry
        do throws(ConfigEntryError) {
            entry = try ConfigEntry(unvalidated: HCLValue(json: json))
        } catch {
            throw APIError(error)
        }
        let given: UInt64? = try self.index(request)
        // A conflict tells about other entries.
        try request.require(entry.kind.needToWrite(entry.name))
        if entry.runsCode { try request.require(.write(.mesh)) }
        let repeated: [String] = self.repeatedFields(in: json).prefix(8).map {
            "\($0.prefix(64)) occurs twice: only the last one has an effect"
        }
        if try request.flag("dry-run") == true {
            return try await self.store(entry, ifModifiedAt: nil, isDry: true, api, request).warning(of: repeated)
        }
        return try await self.atPrimary(entry.kind, entry.name, given, api, request) { () throws(APIError) in
            try await self.store(entry, ifModifiedAt: given, api, request).warning(of: repeated)
        }
    }

    /// A second `Action` turns a deny into an allow.
    private static func repeatedFields(in json: JSONValue) -> [String] {
        guard case .object(let fields) = json else { return json.elements.flatMap { self.repeatedFields(in: $0) } }
        var seen: Set<String> = []
        return fields.flatMap { (field: JSONValue.Field) -> [String] in
            (seen.insert(field.name).inserted ? [] : [field.name]) + self.repeatedFields(in: field.value)
        }
    }

    private static func store(
        _ entry: ConfigEntry, ifModifiedAt given: UInt64?, isDry: Bool = false, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        do throws(ConfigEntryError) { try entry.validate() } catch { throw APIError(error) }
        // The entry's chain shows the entries of these services, and its proxies get their instances.
        for service in entry.chainedServices.sorted() { try request.require(.read(.service, service)) }
        try TokenProviderKeys.check(entry)
        let stored = try GatewayCertificates.sealed(entry, api).document
        let registry = try await api.view(.default).registry
        // Releases without peering accepted these entries, and programs may still write them.
        if let problem = entry.exportProblem, !registry.documents(Registry.peeringKind).value.isEmpty {
            throw APIError(500, problem)
        }
        let index: UInt64? = given.map {
            request.index(
                atPrimary: $0, stored: registry.configEntry(entry.kind, entry.name).value?.modifyIndex, in: registry)
        }
        // The caller has seen an older entry. So it must read again, whatever its entry would conflict with.
        if let index, index != (registry.configEntry(entry.kind, entry.name).value?.modifyIndex ?? 0) {
            return .bool(request, false)
        }
        if entry.kind == .serviceDefaults {
            try request.requireToKeepGuards(of: entry.name, becoming: entry, in: registry)
        }
        if let conflict = registry.conflict(writing: entry) { throw APIError(500, conflict) }
        // A change of the mode may be the first of several writes. An export can always come last.
        let cut: String? = await CutCalls.warning(for: entry, in: registry, shownTo: request.caller, api)
        if let cut, entry.kind == .exportedServices { throw APIError(500, "nothing was exported: " + cut) }
        if isDry { return cut.map(APIResponse.bool(request, true).warning) ?? .bool(request, true) }
        let isWritten = try await api.write(request, needs: nil) {
            documents throws(ClusterError) in
            guard entry.isPermissive, index == nil else { return try await documents.put(stored, ifModifiedAt: index) }
            return try await self.put(permissive: entry, documents)
        }
        guard isWritten else { return .bool(request, false) }
        let skipped: [ConfigEntry] = registry.entriesSkippedByPeers(writing: entry)
        for problem in entry.settingsWithoutEffect + self.warnings(skipped: skipped) {
            api.logger.warning(
                "a configuration entry has a setting without effect",
                metadata: ["kind": "\(entry.kind.rawValue)", "name": "\(entry.name)", "setting": "\(problem)"])
        }
        let response: APIResponse = .bool(request, true)
        let shown: [ConfigEntry] = skipped.filter {
            request.caller.permits(.read(.mesh)) && $0.isVisible(to: request.caller)
        }
        var warnings: [String] = (cut.map { [$0] } ?? []) + self.warnings(skipped: shown)
        warnings += registry.extensionWarnings(writing: entry, readsGateways: request.caller.permits(.read(.mesh)))
            .prefix(4)
        return warnings.isEmpty ? response : response.warning(warnings.joined(separator: "; "))
    }

    /// At most one.
    private static func warnings(skipped entries: [ConfigEntry]) -> [String] {
        if entries.isEmpty { return [] }
        var names: [String] = entries.prefix(3).map { "\($0.kind.rawValue)/\($0.name.printable)" }
        if entries.count > 3 { names.append("and \(entries.count - 3) more") }
        return ["routers, splitters and redirects have no effect on calls from peers: " + names.joined(separator: ", ")]
    }

    /// The write may be allowed only because the stored entry is permissive. So it must replace exactly that one.
    private static func put(
        permissive entry: ConfigEntry, _ documents: DocumentStore
    ) async throws(ClusterError) -> DocumentStore.Outcome {
        let outcome: DocumentStore.Outcome = try await documents.change(entry.kind.rawValue, entry.documentName) {
            _, registry throws(ClusterError) in
            if let conflict = registry.conflict(writing: entry) { throw .refused(.failed, conflict) }
            return .put(entry.document)
        }
        if outcome == .outdated { throw .refused(.unavailable, "other requests change this entry at the same time") }
        return outcome
    }

    /// What callers need to see all entries of the kinds in the path. Nothing for a single entry.
    static func listed(_ request: APIRequest) -> [AccessQuestion] {
        let (text, name) = self.path(of: request)
        if name != nil { return [] }
        let kinds = text.isEmpty ? ConfigEntry.Kind.allCases : ConfigEntry.Kind(rawValue: text).map { [$0] } ?? []
        let needs = kinds.compactMap { $0.needToRead("") }
        return Set(needs).map { $0.scope == .single ? $0 : .init($0.action, $0.resource, .all) }
    }

    /// Returns one entry, all entries of a kind, or all entries.
    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (text, name) = self.path(of: request)
        if name != nil, !request.query["filter"].isEmpty {
            throw APIError(400, "?filter is not supported for a single entry: leave it out")
        }
        if Self.kindsWithoutEntries.contains(text) { return try await self.none(text, name, api, request) }
        if let name { return try await self.one(try self.kind(text, status: 500), name, api, request) }
        let kinds = text.isEmpty ? ConfigEntry.Kind.allCases : [try self.kind(text, status: 500)]
        let filter = try request.filter(ConfigEntry.filterSchema(of: text.isEmpty ? nil : kinds.first))
        let query: (Registry) throws(APIError) -> Answer<[ConfigEntry]> = { registry in
            let answers = kinds.map { kind in
                self.following(statusOf: kind, registry.configEntries(kind).map { registry.withStatus($0) }, registry)
            }
            return Answer(
                value: answers.flatMap(\.value), index: answers.map(\.index).max() ?? 0,
                watch: answers.flatMap(\.watch))
        }
        return try await api.read(request, query) { entries, mark in
            .json(request, mark: mark) { writer in
                writer.array(entries.filtered(by: filter)) { $0.raw(json: self.shown($1, api, request)) }
            }
        }
    }

    /// Consul has these kinds, and tools list each kind that they know.
    private static let kindsWithoutEntries: Set<String> = [
        "bound-api-gateway", "control-plane-request-limit", "sameness-group",
    ]

    private static func none(
        _ kind: String, _ name: String?, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let query: (Registry) throws(APIError) -> Answer<[ConfigEntry]> = { $0.documents(kind).map { _ in [] } }
        return try await api.read(request, query) { _, mark in
            name.map { self.missing(kind, $0, mark) } ?? .json(request, mark: mark, encoding: [String]())
        }
    }

    private static func missing(_ kind: String, _ name: String, _ mark: ReadHeaders?) -> APIResponse {
        var response: APIResponse = .text(404, "Config entry not found for \"\(kind)\" / \"\(name)\"")
        response.mark = mark
        return response
    }

    private static func one(
        _ kind: ConfigEntry.Kind, _ name: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        if let need = kind.needToRead(name) { try request.require(need) }
        let query: (Registry) throws(APIError) -> Answer<ConfigEntry?> = { registry in
            let found: Answer<ConfigEntry?> = registry.configEntry(kind, name).map {
                $0.map { registry.withStatus($0) }
            }
            return self.following(statusOf: kind, found, registry)
        }
        return try await api.read(request, query) { entry, mark in
            guard let entry else { return self.missing(kind.rawValue, name, mark) }
            return .json(request, mark: mark) { $0.raw(json: self.shown(entry, api, request)) }
        }
    }

    /// The `Status` of an API gateway or a route is made from other entries, so their changes count, too.
    private static func following<Value: Sendable>(
        statusOf kind: ConfigEntry.Kind, _ answer: Answer<Value>, _ registry: Registry
    ) -> Answer<Value> {
        guard kind == .apiGateway || kind == .httpRoute || kind == .tcpRoute else { return answer }
        let sources: [ConfigEntry.Kind] = ConfigEntry.Kind.allCases.filter {
            $0 != .serviceIntentions && $0 != .exportedServices
        }
        return sources.reduce(answer) { $0.following(registry.changes(ofDocuments: $1.rawValue)) }
    }

    private static func shown(_ entry: ConfigEntry, _ api: HTTPAPI, _ request: APIRequest) -> [UInt8] {
        entry.shown(openedKey: GatewayCertificates.key(of: entry, for: request.caller, api))
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (text, name) = self.path(of: request)
        guard let name, !name.isEmpty else { throw APIError(404, "Must provide both a kind and name to delete") }
        let kind = try self.kind(text, status: 400)
        do throws(ConfigEntryError) { try kind.check(name: name) } catch { throw APIError(400, error.text) }
        let given: UInt64? = try self.index(request)
        try request.require(kind.needToWrite(name))
        return try await self.atPrimary(kind, name, given, api, request) { () throws(APIError) in
            try await self.delete(kind, name, ifModifiedAt: given, api, request)
        }
    }

    private static func delete(
        _ kind: ConfigEntry.Kind, _ name: String, ifModifiedAt given: UInt64?, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let registry = try await api.view(.default).registry
        let index: UInt64? = given.map {
            request.index(atPrimary: $0, stored: registry.configEntry(kind, name).value?.modifyIndex, in: registry)
        }
        if let index, index != registry.configEntry(kind, name).value?.modifyIndex { return .bool(request, false) }
        if kind == .serviceDefaults { try request.requireToKeepGuards(of: name, becoming: nil, in: registry) }
        if let conflict = registry.conflict(deleting: kind, name) { throw APIError(500, conflict) }
        let isDeleted = try await api.write(request, needs: nil) { documents throws(ClusterError) in
            try await documents.delete(kind.rawValue, ConfigEntry.documentName(name), ifModifiedAt: index)
        }
        if index == nil { return .json(request) { $0.object { _ in } } }
        return .bool(request, isDeleted)
    }

    /// A compare-and-set that fails in the copy stays here, and fails again.
    private static func atPrimary(
        _ kind: ConfigEntry.Kind, _ name: String, _ index: UInt64?, _ api: HTTPAPI, _ request: APIRequest,
        here: () async throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        func isShared(in registry: Registry) -> Bool {
            Registry.sharedKinds.contains(kind.rawValue)
                && (index == nil || registry.primaryDatacenter == nil
                    || index == registry.configEntry(kind, name).value?.modifyIndex ?? 0)
        }
        return try await api.atPrimary(request, if: isShared, here: here)
    }

    // MARK: - The request

    static let decodingFailed = "Request decoding failed: "

    /// The name is nil when the path ends after the kind.
    private static func path(of request: APIRequest) -> (kind: String, name: String?) {
        let text = request.restText
        guard let slash = text.firstIndex(of: "/") else { return (text, nil) }
        return (String(text[..<slash]), String(text[text.index(after: slash)...]))
    }

    private static func kind(_ text: String, status: Int) throws(APIError) -> ConfigEntry.Kind {
        guard let kind = ConfigEntry.Kind(rawValue: text) else {
            throw APIError(status, ConfigEntryError.unknownKind(text).text)
        }
        return kind
    }

    /// The value of `?cas`, or nil.
    private static func index(_ request: APIRequest) throws(APIError) -> UInt64? {
        guard let text = request.query.first("cas"), !text.isEmpty else { return nil }
        return try goUInt(text)
    }
}

extension APIError {
    init(_ error: ConfigEntryError) {
        switch error {
        case .malformed, .unknownKind: self.init(400, ConfigHandlers.decodingFailed + error.text)
        case .invalid: self.init(500, error.text)
        }
    }
}

extension ViewTopic {
    static let intentions = ViewTopic.documents(ConfigEntry.Kind.serviceIntentions.rawValue)

    /// `/v1/config/<kind>` and `/v1/config/<kind>/<name>`.
    static func configEntries(_ request: APIRequest) -> ViewTopic? {
        let kind = String(request.restText.prefix { $0 != "/" })
        // Only servers can open the keys that this caller may see.
        if kind == ConfigEntry.Kind.inlineCertificate.rawValue, GatewayCertificates.showsKeys(to: request.caller) {
            return nil
        }
        // Envoy's bootstrap reads the first three. An agent with proxies has that view, also when no server can be asked.
        // The status of a route needs the other entries of that view.
        let ofMesh: [ConfigEntry.Kind] = [.proxyDefaults, .ingressGateway, .apiGateway, .httpRoute, .tcpRoute]
        return ConfigEntry.Kind(rawValue: kind).map { ofMesh.contains($0) ? .meshPolicy : .documents($0.rawValue) }
    }
}
