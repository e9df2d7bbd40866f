import ClusterAPI
import ConsulRecords
import HCL
import JSON
import MeshPolicy
import Registry
import RestorePreview
import Units

// Config entries, intentions and virtual addresses.
extension Translation {
    mutating func readConfigEntries() {
        let entries: [JSONValue] = self.records(.entry, "Config entries")
        let format: String? = self.state.records[.systemMetadata]?.last { $0.text("Key") == "intention-format" }?
            .text("Value")
        // A cluster between 1.8 and 1.9 has both forms.
        let hasOldForm: Bool = format != "config-entry" && self.state.records[.intention] != nil
        if hasOldForm { self.translateOldIntentions() }
        for record in entries {
            let kind: String = record.text("Kind")
            // Consul computes this one.
            if kind == "bound-api-gateway" || (hasOldForm && kind == ConfigEntry.Kind.serviceIntentions.rawValue) {
                continue
            }
            if let kind = ConfigEntry.Kind(rawValue: kind) {
                self.translate(entry: record, kind)
            } else {
                self.report.leftOut.add("Config entries of the kind \(kind)", record.text("Name"))
            }
        }
        for record in self.state.records[.virtualAddress] ?? [] {
            let service: JSONValue = record[field: "Service"]
            let named: JSONValue = service[field: "ServiceName"].isNull ? service : service[field: "ServiceName"]
            guard service.text("Peer").isEmpty, named.isInDefaultScope(),
                let address = VirtualAddress(offset: UInt32(clamping: record.number("IP")))
            else { continue }
            self.add(address.document(of: named.text("Name")), from: record)
        }
    }

    private mutating func translate(entry record: JSONValue, _ kind: ConfigEntry.Kind) {
        let name: String = record.text("Name")
        var json: JSONValue = Self.trimmed(record, kind.shape).without("Hash", "CreateIndex", "ModifyIndex", "Status")
        // A copy of `Config.protocol`.
        if kind == .proxyDefaults { json = json.without("Protocol") }
        var entry: ConfigEntry?
        do throws(ConfigEntryError) {
            entry = try ConfigEntry(reading: HCLValue(json: json))
        } catch {
            entry = self.replacement(for: json, kind, why: error.text)
        }
        guard let entry else { return }
        guard let document = try? self.sealed(entry).document else {
            return self.report.leftOut.add("Config entries of the kind \(kind.rawValue) whose key can't be used", name)
        }
        for setting in entry.settingsWithoutEffect {
            self.report.remarks.add("\(kind.rawValue), without effect: \(setting)", name)
        }
        self.add(document, from: record)
    }

    /// Other entries rely on this one, so as much of it stays as Serai can obey. Nothing may allow more than before.
    private mutating func replacement(for json: JSONValue, _ kind: ConfigEntry.Kind, why: String) -> ConfigEntry? {
        let name: String = json.text("Name")
        if kind == .serviceIntentions {
            self.report.leftOut.add("Intentions, whose destination denies all callers instead: \(why)", name)
            let denial: Intention = .init(source: Intention.anyone, destination: name, rule: .action(.deny))
            return try? ConfigEntry.holding([denial], toward: name, replacing: nil)
        }
        var fields: [String: JSONValue] = json.fields.filter { ["Kind", "Name"].contains($0.key) }
        var dropped: [String] = []
        let hasSettingsOnly: Bool = [.serviceDefaults, .proxyDefaults, .serviceResolver, .mesh].contains(kind)
        // A field may need one that comes after it, as `DefaultSubset` needs `Subsets`.
        for _ in 0..<(hasSettingsOnly ? 2 : 0) {
            dropped = []
            for (field, value) in json.fields.sorted(by: { $0.key < $1.key }).prefix(64) where fields[field] == nil {
                fields[field] = value
                if (try? ConfigEntry(reading: HCLValue(json: JSONValue(fields)))) != nil { continue }
                fields[field] = nil
                dropped.append(field)
            }
        }
        // An extension that Serai lacks must not take an `ext-authz` beside it along.
        if let place = dropped.firstIndex(of: "EnvoyExtensions") {
            let usable: [JSONValue] = json[field: "EnvoyExtensions"].elements.filter { one in
                var alone: [String: JSONValue] = fields
                alone["EnvoyExtensions"] = .array([one])
                return (try? ConfigEntry(reading: HCLValue(json: JSONValue(alone)))) != nil
            }
            var reduced: [String: JSONValue] = fields
            reduced["EnvoyExtensions"] = .array(usable)
            if !usable.isEmpty, (try? ConfigEntry(reading: HCLValue(json: JSONValue(reduced)))) != nil {
                fields = reduced
                dropped[place] = "a part of EnvoyExtensions"
            }
        }
        guard hasSettingsOnly, let entry = try? ConfigEntry(reading: HCLValue(json: JSONValue(fields))) else {
            self.report.leftOut.add("Config entries of the kind \(kind.rawValue): \(why)", name)
            return nil
        }
        self.report.leftOut.add("\(dropped.joined(separator: ", ")) of \(kind.rawValue): \(why)", name)
        return entry
    }

    /// Removes the empty fields, unless being there has an effect. Go has written those only if the user did.
    private static func trimmed(_ json: JSONValue, _ shape: [EntryField]) -> JSONValue {
        guard case .object(let fields) = json else { return json }
        return .object(
            fields.compactMap { field in
                guard let known = shape.first(where: { $0.name.asciiLowercased == field.name.asciiLowercased }) else {
                    return field.value.isEmpty ? nil : field
                }
                // Go always writes this flag, and in Consul only `true` overrides proxy-defaults.
                if known.name == "DialedDirectly", field.value.isEmpty { return nil }
                // Consul stores a missing number as 0.
                if ["NumRetries", "Weight"].contains(known.name), field.value.isEmpty { return nil }
                var value: JSONValue = field.value
                if known.name == "InlineBytes", let text = value.text { value = .string(Base64.encode(text.utf8)) }
                switch known.shape {
                case .object(let inner): value = self.trimmed(value, inner)
                case .list(let inner): value = .array(value.elements.map { self.trimmed($0, inner) })
                case .map(let inner): value = JSONValue(value.fields.mapValues { self.trimmed($0, inner) })
                default: break
                }
                let hasContent: Bool = !value.fields.isEmpty || !value.isEmpty
                let isKept: Bool = !field.value.isNull && (known.isKeptEmpty || known.isKeptZero)
                return hasContent || isKept ? JSONValue.Field(name: field.name, value: value) : nil
            })
    }

    private func sealed(_ entry: ConfigEntry) throws(ClusterError) -> ConfigEntry {
        guard entry.kind == .inlineCertificate, !entry.privateKey.isEmpty else { return entry }
        let name: String = entry.documentName
        if let stored = self.target.present.configEntry(entry.kind, name).value?.privateKey,
            (try? self.secrets.openKey(stored, ofCertificate: name)) == entry.privateKey
        {
            return entry.with(privateKey: stored)
        }
        return entry.with(privateKey: try self.secrets.sealKey(entry.privateKey, ofCertificate: name))
    }

    /// Before Consul 1.9, each intention is a record of its own. Their ids go on working.
    private mutating func translateOldIntentions() {
        var byDestination: [String: [JSONValue]] = [:]
        for record in self.records(.intention, "Intentions", id: "ID") {
            if ["SourceNS", "DestinationNS"].allSatisfy({ ["", "default", "*"].contains(record.text($0)) }) {
                byDestination[record.text("DestinationName").asciiLowercased, default: []].append(record)
            } else {
                self.report.leftOut.add("Intentions of other namespaces", record.text("ID"))
            }
        }
        for (_, records) in byDestination.sorted(by: { $0.key < $1.key }) {
            let name: String = records[0].text("DestinationName")
            var sources: Set<String> = []
            // Of `default/*` and `*/*`, the first one decides.
            let intentions: [Intention] = records.sorted { $0.number("Precedence") > $1.number("Precedence") }
                .filter { sources.insert($0.text("SourceName").asciiLowercased).inserted }.map { record in
                    Intention(
                        source: record.text("SourceName"), destination: name,
                        rule: .action(record.text("Action") == "allow" ? .allow : .deny),
                        description: record.text("Description"), meta: record.textMap("Meta"),
                        legacyID: record.text("ID"), createdAt: record.text("CreatedAt"),
                        updatedAt: record.text("UpdatedAt"))
                }
            var entry: ConfigEntry?
            do throws(ConfigEntryError) {
                entry = try ConfigEntry.holding(intentions, toward: name, replacing: nil)
            } catch {
                entry = self.replacement(for: JSONValue(["Name": .string(name)]), .serviceIntentions, why: error.text)
            }
            guard let entry else { continue }
            let modified: UInt64 = records.map { $0.number("ModifyIndex") }.max() ?? 0
            self.add(
                entry.document,
                from: JSONValue([
                    "CreateIndex": records[0][field: "CreateIndex"], "ModifyIndex": .number("\(modified)"),
                ]))
        }
    }
}
