import APIModel
import Certificates
import ConsulRecords
import Cryptography
import Glibc
import JSON
import LocalAgent
import Units

extension Registrations {
    /// Call it when one agent takes the place of another. A report may be lost with its connection, and Consul stores whole seconds.
    public mutating func prolongReports() {
        for id in self.reports.keys { self.reports[id]?.expiresAt += 5_000_000_000 }
    }
}

// Consul keeps one JSON file for each service and check that came over its API, and for each report to a TTL check.
extension ConsulFolder {
    /// - Parameter unreadable: gets the files that are left out, with the reason.
    public func registrations(unreadable: (String) -> Void) throws(TakeoverFailure) -> Registrations {
        var found: Registrations = .init()
        func each(_ folder: String, _ take: (JSONFields, _ path: String) throws(JSONError) -> Void)
            throws(TakeoverFailure)
        {
            for file in try self.files(in: folder) {
                let bytes: [UInt8] = try Self.read(file)
                do throws(JSONError) {
                    try take(try JSONFields(try JSONValue.parse(bytes), type: "an object"), file)
                } catch {
                    unreadable("\(file): \(error.text)")
                }
            }
        }
        try each("services") { file, _ throws(JSONError) in found.services.append(try Self.service(file)) }
        try each("checks") { file, path throws(JSONError) in
            let check: CheckDefinition = try Self.check(file)
            found.checks.append(check)
            // Until its first report, a TTL check has the status of its registration.
            guard check.ttl > .zero, let status = file["Check"]?.fields["Status"]?.text,
                ["passing", "warning"].contains(status)
            else { return }
            found.reports[check.id] = Registrations.Report(
                status: status, output: "",
                expiresAt: UInt64(clamping: Self.lastChange(of: path)) + min(check.ttl.rawValue, 1 << 62))
        }
        try each("checks/state") { file, _ throws(JSONError) in
            found.reports[try file.string("CheckID")] = Registrations.Report(
                status: try file.string("Status"), output: try file.string("Output"),
                expiresAt: min(try file.uint64("Expires"), 9_000_000_000) * 1_000_000_000)
        }
        return found
    }

    private static func service(_ file: JSONFields) throws(JSONError) -> Registrations.Service {
        var fields: [String: JSONValue] = file["Service"]?.fields ?? [:]
        (fields["Name"], fields["Token"]) = (fields["Service"], file["Token"])
        let proxy: [String: JSONValue] = fields["Proxy"]?.fields ?? [:]
        // Go writes the block for every service.
        if proxy.values.allSatisfy({ $0 == .object([]) || $0 == .string("") }) { fields["Proxy"] = nil }
        let definition: ServiceDefinition = try DefinitionDecoder.service(JSONValue(fields))
        if let problem = definition.validate() { throw JSONError(problem) }
        let isSidecar: Bool = try file.bool("LocallyRegisteredAsSidecar")
        return Registrations.Service(definition, parent: isSidecar ? proxy["DestinationServiceID"]?.text ?? "" : "")
    }

    private static func check(_ file: JSONFields) throws(JSONError) -> CheckDefinition {
        var fields: [String: JSONValue] = file["ChkType"]?.fields ?? [:]
        let row: [String: JSONValue] = file["Check"]?.fields ?? [:]
        for name in ["CheckID", "Name", "Notes", "ServiceID"] { fields[name] = row[name] }
        (fields["Token"], fields["Status"]) = (file["Token"], nil)
        // Consul fills in what it writes, so 0 is the default here, and false counts only with an address.
        fields = fields.filter { name, value in
            value != .number("0") && (name != "H2PingUseTLS" || fields["H2PING"]?.text?.isEmpty == false)
        }
        let definition: CheckDefinition = try DefinitionDecoder.check(JSONValue(fields))
        if definition.type.isEmpty || definition.id.isEmpty { throw JSONError("the check has no id or no type") }
        return definition
    }

    // MARK: - The way back

    /// The first folder that `write` needs, and that this user can't change.
    public var readOnlyFolder: String? {
        ["", "/services", "/checks", "/checks/state"].map { self.path + $0 }.first {
            faccessat(AT_FDCWD, $0, W_OK, AT_EACCESS) != 0 && errno != ENOENT
        }
    }

    /// Gives Consul what was registered and deregistered with Serai. The files of the others stay as they are.
    public func write(_ registrations: Registrations, node: String) throws(TakeoverFailure) {
        let before: Registrations = try self.registrations { _ in }
        try self.replace(
            in: "services", before.services, by: registrations.services, id: \.definition.effectiveID,
            stored: { $0.fields["Service"]?.fields["ID"]?.text }, Self.json)
        try self.replace(
            in: "checks", before.checks, by: registrations.checks, id: \.effectiveID,
            stored: { $0.fields["Check"]?.fields["CheckID"]?.text }, { Self.json($0, node: node) })
        for (id, report) in registrations.reports where report != before.reports[id] {
            let json: JSONValue = .init([
                "CheckID": .string(id), "Status": .string(report.status), "Output": .string(report.output),
                "Expires": .number("\(report.expiresAt / 1_000_000_000)"),
            ])
            // Consul 1.11 and later looks for the name with SHA-256 first.
            unlink("\(self.path)/checks/state/\(Hex.encode(SHA256.hash(id.utf8).bytes))")
            try Self.write(json.encoded(), to: "\(self.path)/checks/state/\(Self.fileName(id))")
        }
    }

    /// Later versions of Consul rename such a file.
    private static func fileName(_ id: String) -> String { Hex.encode(Array(id.utf8).withUnsafeBytes(MD5.hash)) }

    private func replace<Item: Equatable>(
        in folder: String, _ before: [Item], by after: [Item], id: (Item) -> String, stored: (JSONValue) -> String?,
        _ json: (Item) -> JSONValue
    ) throws(TakeoverFailure) {
        let old: [String: Item] = Dictionary(before.map { (id($0), $0) }) { $1 }
        let new: [String: Item] = Dictionary(after.map { (id($0), $0) }) { $1 }
        var written: Set<String> = []
        for (id, item) in new where old[id] != item {
            let file: String = "\(self.path)/\(folder)/\(Self.fileName(id))"
            try Self.write(json(item).encoded(), to: file)
            written.insert(file)
        }
        for file in try self.files(in: folder) where !written.contains(file) {
            guard let id = (try? JSONValue.parse(try Self.read(file))).flatMap(stored), old[id] != new[id] else {
                continue
            }
            unlink(file)
        }
    }

    private static func json(_ service: Registrations.Service) -> JSONValue {
        let it: ServiceDefinition = service.definition
        var fields: [String: JSONValue] = [
            "ID": .string(it.effectiveID), "Service": .string(it.name), "Kind": .string(it.kind),
            "Tags": .array(it.tags.map { .string($0) }), "Address": .string(it.address), "Port": .number("\(it.port)"),
            "SocketPath": .string(it.socketPath), "Meta": JSONValue(it.meta.mapValues { .string($0) }),
            "EnableTagOverride": .bool(it.enableTagOverride),
            "Weights": JSONValue(["Passing": .number("\(it.weightPassing)"), "Warning": .number("\(it.weightWarning)")]
            ),
            "TaggedAddresses": JSONValue(
                it.taggedAddresses.mapValues {
                    JSONValue(["Address": .string($0.address), "Port": .number("\($0.port)")])
                }),
        ]
        fields["Proxy"] = try? JSONValue.parse(it.proxyJSON).withoutEmptyFields
        fields["Connect"] = try? JSONValue.parse(it.connectJSON).withoutEmptyFields
        fields["Locality"] = it.locality.flatMap { try? JSONValue.parse($0.json) }
        if !it.ports.isEmpty {
            (fields["Ports"], fields["Port"]) = (try? JSONValue.parse(ServicePort.json(it.ports)), nil)
        }
        return JSONValue([
            "Service": JSONValue(fields), "Token": .string(it.token), "Source": .string("remote"),
            "LocallyRegisteredAsSidecar": .bool(!service.parent.isEmpty),
        ])
    }

    private static func json(_ it: CheckDefinition, node: String) -> JSONValue {
        let texts: [String: String] = [
            "HTTP": it.http, "Method": it.method, "Body": it.body, "TCP": it.tcp, "UDP": it.udp, "GRPC": it.grpc,
            "H2PING": it.h2ping, "AliasNode": it.aliasNode, "AliasService": it.aliasService, "OSService": it.osService,
            "DockerContainerID": it.dockerContainerID, "Shell": it.shell, "TLSServerName": it.tlsServerName,
        ]
        let flags: [String: Bool] = [
            "DisableRedirects": it.disableRedirects, "TCPUseTLS": it.tcpUseTLS, "GRPCUseTLS": it.grpcUseTLS,
            "TLSSkipVerify": it.tlsSkipVerify,
        ]
        let numbers: [String: UInt64] = [
            "TTL": it.ttl.rawValue, "Interval": it.interval.rawValue, "Timeout": it.timeout.rawValue,
            "DeregisterCriticalServiceAfter": it.deregisterCriticalServiceAfter.rawValue,
            "SuccessBeforePassing": UInt64(it.successBeforePassing),
            "OutputMaxSize": UInt64(clamping: it.outputMaxSize),
            "FailuresBeforeWarning": it.failuresBeforeWarning == it.failuresBeforeCritical
                ? 0 : UInt64(it.failuresBeforeWarning),
            "FailuresBeforeCritical": UInt64(it.failuresBeforeCritical),
        ]
        var kind: [String: JSONValue] = texts.mapValues { .string($0) }
        kind.merge(flags.mapValues { .bool($0) }) { $1 }
        kind.merge(numbers.mapValues { .number("\($0)") }) { $1 }
        kind["ScriptArgs"] = .array(it.args.map { .string($0) })
        kind["Header"] = .object(it.header.map { .init(name: $0.name, value: .array($0.values.map { .string($0) })) })
        kind = JSONValue(kind).withoutEmptyFields.fields
        if !it.h2ping.isEmpty { kind["H2PingUseTLS"] = .bool(it.h2pingUseTLS) }
        let row: [String: String] = [
            "Node": node, "CheckID": it.effectiveID, "Name": it.name, "Notes": it.notes, "ServiceID": it.serviceID,
            "Status": "critical", "Type": it.type,
        ]
        return JSONValue([
            "Check": JSONValue(row.mapValues { .string($0) }), "ChkType": it.types.isEmpty ? .null : JSONValue(kind),
            "Token": .string(it.token), "Source": .string("remote"),
        ])
    }
}
