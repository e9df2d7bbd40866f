import HCL
import JSON
import MeshPolicy
import Revocation
import Testing
import Units
import Xds

/// Holds that every setting is obeyed, or is refused or warned of by name. A new field fails here until the table has a row for it.
///
/// In the table, `entry JSON` or `proxy NAME JSON` gives a config entry or a `Proxy` block of the `SettingsScene`. Each line
/// after it is `VERDICT PATH VALUE`, and changes one field of that. A path leads into the first element of a list or map.
struct SettingsTableTests {
    struct Row: Sendable, CustomTestStringConvertible {
        enum Verdict: String, Sendable {
            /// An Envoy gets another configuration.
            case obeyed
            /// It is obeyed, and a warning names it, because it can stop calls.
            case harmful
            /// These two hold for all fields within an object, too.
            case refused, warned
            /// The value names what is done anyway.
            case always
            /// It describes or identifies something, or the server computes it.
            case describes
            /// Something else than xDS obeys it. A comment in the table names that test.
            case elsewhere
        }

        /// Nil for a config entry.
        var proxy: String?
        var base: JSONValue
        var verdict: Verdict
        var path: String
        var value: JSONValue

        var subject: String { self.proxy ?? self.base.fields["Kind"]?.text ?? "" }
        var testDescription: String { "\(self.subject): \(self.verdict) \(self.path)" }

        /// More entries for the scene. The mode of mesh gateways acts only on a target in another datacenter.
        var context: [String] {
            guard self.path.hasSuffix("MeshGateway.Mode") else { return [] }
            return [#"{"Kind":"service-resolver","Name":"api","Failover":{"*":{"Datacenters":["dc2"]}}}"#]
        }

        func covers(_ field: String) -> Bool {
            self.path == field || [.refused, .warned].contains(self.verdict) && field.hasPrefix(self.path + ".")
        }
    }

    static func rows() throws -> [Row] {
        var rows: [Row] = []
        var (proxy, base): (String?, JSONValue) = (nil, .null)
        for line in SettingsTable.text.split(separator: "\n") where !line.hasPrefix("#") {
            let words = line.split(separator: " ", maxSplits: line.hasPrefix("entry") ? 1 : 2).map(String.init)
            let value = try JSONValue.parseWhole(Array(try #require(words.last).utf8))
            if ["entry", "proxy"].contains(words[0]) {
                (proxy, base) = (words[0] == "proxy" ? words[1] : nil, value)
            } else {
                let verdict = try #require(Row.Verdict(rawValue: words[0]), "\(line)")
                rows.append(Row(proxy: proxy, base: base, verdict: verdict, path: words[1], value: value))
            }
        }
        return rows
    }

    @Test func everyFieldHasARow() throws {
        let rows = try Self.rows()
        var wanted = ConfigEntry.Kind.allCases.map { kind in
            (kind.rawValue, kind.fieldPaths.filter { !["Kind", "Name", "Meta", "Config"].contains($0) })
        }
        for (subject, owner, path) in [
            ("proxy-defaults", ProxyConfig.Owner.defaults, "Config."), ("web", .sidecar, "Config."),
            ("exit", .gateway, "Config."), ("web", .upstream, "Upstreams.Config."),
        ] {
            wanted.append((subject, ProxyConfig.fieldPaths(of: owner).map { path + $0 }))
        }
        for (subject, fields) in wanted {
            let own = rows.filter { $0.subject == subject }
            let missing = fields.filter { field in !own.contains { $0.covers(field) } }
            #expect(missing.isEmpty, "\(subject): add rows to SettingsTable")
        }
    }

    @Test(arguments: try SettingsTableTests.rows()) func aSettingDoesWhatTheTableSays(row: Row) throws {
        let changed = row.base.setting(row.path.split(separator: ".")[...], to: row.value)
        let name = String(try #require(row.path.split(separator: ".").last))
        let before = try Self.scene(row, row.base)
        if row.verdict == .refused {
            let error = #expect(throws: ConfigEntryError.self) { try Self.scene(row, changed) }
            #expect(error?.text.contains(name) == true, "\(String(describing: error))")
            return
        }
        let after = try Self.scene(row, changed)
        let added = after.warnings.filter { !before.warnings.contains($0) }
        if row.verdict == .warned {
            #expect(added.contains { $0.contains(name) }, "\(after.warnings)")
            return
        }
        #expect(row.verdict == .harmful ? added.contains { $0.contains(name) } : added.isEmpty, "\(added)")
        let isSame = try before.scene.configuration() == after.scene.configuration()
        #expect(isSame == (row.verdict != .obeyed && row.verdict != .harmful))
    }

    /// Only a connection whose port or service is gone may close without a warning.
    @Test(arguments: try SettingsTableTests.rows().filter { $0.verdict == .obeyed && $0.proxy == nil })
    func aChangeKeepsConnectionsOrSaysSo(row: Row) throws {
        let values = [row.base, row.base.setting(row.path.split(separator: ".")[...], to: row.value)]
        let entries = try values.map { try ConfigEntry(reading: HCLValue(json: $0)) }
        let snapshots = try values.map { value in
            var scene = SettingsScene(
                #"{"Kind":"service-defaults","Name":"mail","Protocol":"tcp"}"#, HCLValue(json: value).json)
            scene.entries += row.context
            scene.blocks["mail"] = #"{"DestinationServiceName":"mail","LocalServicePort":25}"#
            return try scene.snapshots()
        }
        for (old, new) in [(0, 1), (1, 0)] {
            var closed: [String] = []
            for proxy in snapshots[old].keys {
                var client = ListenerClient()
                var gates: [String: ConnectionGate] = [:]
                for step in [old, new] {
                    var snapshot = try #require(snapshots[step][proxy])
                    gates = snapshot.gates(after: gates, origin: "1")
                    snapshot.gateMarks = gates.mapValues(\.marks)
                    closed += try client.take(snapshot.resources().withGenerations()).replaced
                }
            }
            let warnings = ConfigEntry.interruptions(from: entries[old], to: entries[new])
            #expect(closed.isEmpty || !warnings.isEmpty, "\(closed)")
            #expect(warnings.isEmpty || Self.closing.contains { row.path.contains($0) }, "\(warnings)")
        }
    }

    /// The fields that the manual names.
    private static let closing = [
        "Protocol", "protocol", "Balance", "balance", "Mode", "OutboundListenerPort", "bind_address", "bind_port",
        "Destination.", "trusted_", "TLS", "Normalization", "Sanitize", "EnvoyExtensions",
    ]

    /// Consul's decoder ignores the case of keys in `Config`.
    @Test(
        arguments: try SettingsTableTests.rows().filter {
            ($0.verdict == .obeyed || $0.verdict == .harmful) && $0.path.split(separator: ".").contains("Config")
        })
    func keysOfConfigMayBeInAnyCase(row: Row) throws {
        let changed = row.base.setting(row.path.split(separator: ".")[...], to: row.value)
        let (usual, upper) = (try Self.scene(row, changed), try Self.scene(row, changed.withConfigInUpperCase()))
        #expect(try usual.scene.configuration() == upper.scene.configuration())
        #expect(usual.warnings.count == upper.warnings.count)
    }

    private static func scene(_ row: Row, _ value: JSONValue) throws -> (scene: SettingsScene, warnings: [String]) {
        var (scene, warnings) = (SettingsScene(), [String]())
        scene.entries += row.context
        if let proxy = row.proxy {
            scene.blocks[proxy] = HCLValue(json: value).json
        } else {
            warnings = try ConfigEntry(reading: HCLValue(json: value)).settingsWithoutEffect
            scene.entries.append(HCLValue(json: value).json)
        }
        return (scene, warnings + (try scene.problems()))
    }
}

extension JSONValue {
    private static let maps: [Substring] = ["Subsets", "Failover", "envoy_gateway_bind_addresses"]

    fileprivate func setting(_ path: ArraySlice<Substring>, to value: JSONValue) -> JSONValue {
        guard let name = path.first else { return value }
        if let first = self.elements.first {
            return .array([first.setting(path, to: value)] + self.elements.dropFirst())
        }
        var (fields, rest) = (self.fields, path.dropFirst())
        let inner = fields[String(name)] ?? .null
        if Self.maps.contains(name), !rest.isEmpty, let key = inner.fields.keys.min() { rest = [key[...]] + rest }
        fields[String(name)] = inner.setting(rest, to: value)
        return JSONValue(fields)
    }

    fileprivate func withConfigInUpperCase(isInside: Bool = false) -> JSONValue {
        switch self {
        case .array(let elements): .array(elements.map { $0.withConfigInUpperCase(isInside: isInside) })
        case .object(let fields):
            .object(
                fields.map { field in
                    Field(
                        name: isInside ? field.name.uppercased() : field.name,
                        value: field.value.withConfigInUpperCase(isInside: isInside || field.name == "Config"))
                })
        case .null, .bool, .number, .string: self
        }
    }
}
