import APIModel
import HCL
import JSON
import LocalAgent
import Units

// Reads the services, checks and watches of configuration files. They use the same decoder as the API.
extension AgentConfiguration {
    mutating func readDefinitions(_ reader: ConfigurationReader) {
        if ["enable_script_checks", "enable_local_script_checks"].contains(where: reader.mayHaveLost) {
            self.local.allowsLocalScripts = true
        }
        var places: [ByteKey: String] = [:]
        for definition in reader.services {
            let before = self.problems.count
            if definition.isWhole { self.attempt { try $0.add(service: definition, &places) } }
            if !definition.isWhole || self.problems.count > before { self.examineChecks(of: definition) }
        }
        (self.servicePlaces, places) = (places, [:])
        let knowsAllServices = reader.problems.isEmpty && self.problems.isEmpty
        for definition in reader.checks where definition.isWhole {
            self.attempt { try $0.add(check: definition, &places, knowsAllServices: knowsAllServices) }
        }
        self.checkPlaces = places
        self.warnOfSharedCheckIDs()
        for definition in reader.watches where definition.isWhole { self.attempt { try $0.add(watch: definition) } }
    }

    /// Why the agent has refused these definitions, with the place if it is known.
    public func reason(for error: LocalAgentError) -> String {
        guard case .serviceOfCheckMissing(let id) = error,
            let check = self.checkDefinitions.first(where: { $0.serviceID == id }),
            let place = self.checkPlaces[ByteKey(check.effectiveID)]
        else { return error.reason }
        return "\(place): \(error.reason)"
    }

    /// An id belongs to one check of a node. A service that loses its only check counts as healthy.
    private mutating func warnOfSharedCheckIDs() {
        var places: [ByteKey: String] = self.checkPlaces
        for service in self.serviceDefinitions {
            let place: String = self.servicePlaces[ByteKey(service.effectiveID)] ?? ""
            let ids: [String] = (service.inlineChecks + service.sidecar.flatMap(\.checks)).map(\.id)
            for id in ids where !id.isEmpty {
                guard let other: String = places.updateValue(place, forKey: ByteKey(id)) else { continue }
                self.warnings.append(
                    "\(place): check \(id) of the service \(service.effectiveID) is also defined at \(other); "
                        + "only one of them runs, so give each its own id")
            }
        }
    }

    /// - Parameter places: where the earlier services are, by id.
    private mutating func add(
        service definition: ConfigurationReader.Definition, _ places: inout [ByteKey: String]
    ) throws(AgentConfigurationError) {
        let service = try self.service(definition)
        let id = ByteKey(service.effectiveID)
        if case .text(let kind) = definition.value.value(at: "Kind"), kind != service.kind {
            self.warnings.append(
                "\(definition.place): service \(service.effectiveID): the kind \(kind) is unknown; "
                    + "it becomes an ordinary service")
        }
        if let first = places.updateValue(definition.place, forKey: id) {
            self.warnings.append(
                "\(definition.place): service \(service.effectiveID) is also defined at \(first); the definition here is used"
            )
            self.serviceDefinitions.removeAll { ByteKey($0.effectiveID) == id }
        }
        self.serviceDefinitions.append(service)
        self.warnings += service.unusedFields.map { "\(definition.place): \($0.inFile)" }
    }

    /// The rules of a service stop at its first problem. So this tries the service without its checks, and each check alone.
    private mutating func examineChecks(of service: ConfigurationReader.Definition) {
        guard case .object(var fields) = service.value, case .list(let checks) = fields.removeValue(forKey: "Checks")
        else { return }
        let name = fields["Name"].flatMap { $0 == .text("") ? nil : $0 } ?? .text("without a name")
        let parts = (service.isWhole ? [fields] : []) + checks.map { ["Name": name, "Checks": .list([$0])] }
        for part in parts { self.attempt { _ = try $0.service(.init(value: .object(part), place: service.place)) } }
    }

    private mutating func add(
        check definition: ConfigurationReader.Definition, _ places: inout [ByteKey: String], knowsAllServices: Bool
    ) throws(AgentConfigurationError) {
        let check = try self.check(definition)
        let id = ByteKey(check.effectiveID)
        if let first = places.updateValue(definition.place, forKey: id) {
            self.warnings.append(
                "\(definition.place): check \(check.effectiveID) is also defined at \(first); the definition here is used"
            )
            self.checkDefinitions.removeAll { ByteKey($0.effectiveID) == id }
        }
        self.checkDefinitions.append(check)
        self.warnings += check.unusedFields.map { "\(definition.place): \($0.inFile)" }
        let service = ByteKey(check.serviceID)
        let isKnown = self.serviceDefinitions.contains { ByteKey($0.effectiveID) == service }
        if !check.serviceID.isEmpty, !isKnown, knowsAllServices {
            self.warnings.append(
                "\(definition.place): check \(check.effectiveID): no file defines the service \(check.serviceID); "
                    + "unless it was registered over the API, the agent won't start")
        }
    }

    private mutating func add(watch definition: ConfigurationReader.Definition) throws(AgentConfigurationError) {
        var watch: WatchDefinition = try .init(definition.value, place: definition.place)
        if watch.datacenter == self.datacenter { watch.datacenter = "" }
        if !watch.datacenter.isEmpty, watch.kind.isLocal {
            let why: String = "the type \(watch.kind.rawValue) works only in the agent's own datacenter"
            throw .invalid(key: "watches.datacenter", why: why, place: definition.place)
        }
        if let name = watch.unusedParameters.first {
            let why: String = "the type \(watch.kind.rawValue) can't use it: remove it, or choose another type"
            throw .invalid(key: "watches.\(name)", why: why, place: definition.place)
        }
        self.watches.append(watch)
    }

    private func service(
        _ definition: ConfigurationReader.Definition
    ) throws(AgentConfigurationError) -> ServiceDefinition {
        let service = Self.withKnownKind(
            try Self.decoded(definition, "service") { json throws(JSONError) in
                try DefinitionDecoder.service(json, weight: 1)
            })
        let key = service.name.isEmpty ? "service" : "service \(service.name)"
        if let why = service.validate() { throw .invalid(key: key, why: why, place: definition.place) }
        for check in service.checks + service.sidecar.flatMap(\.checks) { try self.vet(check, key, definition.place) }
        try self.demand(key, definition.place, service.vet)
        return service
    }

    /// The API accepts any kind. In files, Consul ignores kinds that it doesn't know.
    private static func withKnownKind(_ written: ServiceDefinition) -> ServiceDefinition {
        var service = written
        if !self.kinds.contains(service.kind) { service.kind = "" }
        service.sidecar = service.sidecar.map(self.withKnownKind)
        return service
    }

    private static let kinds: Set<String> = [
        "", "connect-proxy", "mesh-gateway", "terminating-gateway", "ingress-gateway", "api-gateway",
    ]

    private func check(
        _ definition: ConfigurationReader.Definition
    ) throws(AgentConfigurationError) -> CheckDefinition {
        let check = try Self.decoded(definition, "check") { json throws(JSONError) in
            try DefinitionDecoder.check(json)
        }
        if check.effectiveID.isEmpty {
            throw .invalid(key: "check", why: "Missing check name", place: definition.place)
        }
        let key = "check \(check.effectiveID)"
        if let why = check.validate() {
            throw .invalid(key: key, why: "Invalid check: \(why)", place: definition.place)
        }
        if !check.hasValidStatus {
            throw .invalid(
                key: key, why: "status must be passing, warning or critical, not \(check.status)",
                place: definition.place)
        }
        try self.vet(check, key, definition.place)
        try self.demand(key, definition.place, check.vet)
        return check
    }

    /// Reports what the agent's start would refuse, together with the position in the file.
    private func demand(
        _ key: String, _ place: String, _ vet: (LocalAgentSettings) throws(LocalAgentError) -> Void
    ) throws(AgentConfigurationError) {
        var settings = LocalAgentSettings(
            nodeName: self.nodeName, nodeUUID: "", datacenter: self.datacenter, address: self.advertiseAddress, seed: 0,
            wallClock: { 0 })
        settings.sidecarPorts = self.local.sidecarPorts
        do throws(LocalAgentError) {
            try vet(settings)
        } catch {
            throw .invalid(key: key, why: error.reason, place: place)
        }
    }

    /// Scripts run as the user of this process, so the configuration must allow them explicitly.
    private func vet(_ check: CheckDefinition, _ key: String, _ place: String) throws(AgentConfigurationError) {
        if check.args.isEmpty || self.local.allowsLocalScripts || self.local.allowsScripts { return }
        throw .invalid(
            key: key,
            why: "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or "
                + "'enable_local_script_checks' to true", place: place)
    }

    private static func decoded<Value>(
        _ definition: ConfigurationReader.Definition, _ key: String,
        _ read: (JSONValue) throws(JSONError) -> Value
    ) throws(AgentConfigurationError) -> Value {
        do throws(JSONError) {
            return try read(try JSONValue.parse(definition.value.json))
        } catch {
            throw .invalid(key: key, why: error.text, place: definition.place)
        }
    }
}

extension LocalAgentError {
    /// A text that makes sense without an HTTP request.
    public var reason: String {
        switch self {
        case .invalid(let text), .denied(let text), .overloaded(let text), .failed(let text): text
        case .serviceOfCheckMissing(let id): "a check has the service_id \(id), but there is no such service"
        case .unknownService(let id), .unknownCheck(let id), .notTTL(let id), .unknownMember(let id): id
        }
    }
}
