import HCL
import JSON
import Units

/// One of the `EnvoyExtensions` of `proxy-defaults` or `service-defaults`.
public struct EnvoyExtension: Sendable, Equatable {
    public enum Kind: String, Sendable, CaseIterable {
        case lua = "builtin/lua"
        case authorization = "builtin/ext-authz"
        case accessLog = "builtin/otel-access-logging"
        case wasm = "builtin/wasm"
        case propertyOverride = "builtin/property-override"
    }

    /// The server that an extension calls.
    public enum Target: Sendable, Equatable {
        case upstream(String)
        case address(host: String, port: Int)
    }

    /// Where a filter goes among the others.
    public enum Location: String, Sendable, CaseIterable {
        case first = "First"
        case last = "Last"
        case beforeFirstMatch = "BeforeFirstMatch"
        case afterFirstMatch = "AfterFirstMatch"
        case beforeLastMatch = "BeforeLastMatch"
        case afterLastMatch = "AfterLastMatch"
    }

    public let name: String
    public let isRequired: Bool
    /// True for one of the `proxy-defaults`.
    public let isShared: Bool
    /// Unique among those of a proxy. It stays when only the script or the settings change.
    public private(set) var id: String = ""
    /// The error, beginning with its path within the extension. Only a later version can have stored such an entry.
    public var problem: String?
    public private(set) var proxyType: String = Self.sidecar
    public private(set) var isInbound: Bool = true
    public private(set) var target: Target?
    public private(set) var usesGRPC: Bool = false
    public private(set) var location: Location = .last
    /// The filter that `location` refers to.
    public private(set) var neighbor: String = ""
    public var patches: [PropertyPatch] = []
    /// In their normal form.
    public private(set) var arguments: [String: JSONValue] = [:]

    static let sidecar: String = "connect-proxy"

    public var kind: Kind? { Kind(rawValue: self.name) }
    public var isFilter: Bool { self.kind != .accessLog && self.kind != .propertyOverride }
    /// True if calls must fail while it can't be applied.
    public var failsClosed: Bool { self.isRequired || self.kind == .authorization }
    /// True if it is a filter for connections, whatever they carry.
    public var isNetworkFilter: Bool { self.arguments["Protocol"] == .string("tcp") }
    public var needsHTTP: Bool { self.isFilter && !self.isNetworkFilter && !self.usesGRPC }

    static func all(in entry: EntryFields, isShared: Bool = false) -> [EnvoyExtension] {
        var all: [EnvoyExtension] = entry.list("EnvoyExtensions").map { EnvoyExtension($0, isShared: isShared) }
        for (group, places) in Dictionary(grouping: all.indices, by: { all[$0].group }) {
            // Envoy keeps the last good settings under a name. Those of a neighbor must not stand in for a new, broken one.
            for (number, place) in places.enumerated() { all[place].id = "\(group)_\(number + 1)_of_\(places.count)" }
        }
        return all
    }

    /// Optional ones come and go without renaming the others.
    private var group: String {
        let stem: String = [
            String(self.name.trimmingPrefix("builtin/")), self.isShared ? "global" : "service", self.proxyType,
            self.isInbound ? "inbound" : "outbound",
        ].joined(separator: "_")
        return stem + (self.isNetworkFilter ? "_tcp" : "") + (self.failsClosed ? "" : "_optional")
    }

    private init(_ fields: EntryFields, isShared: Bool) {
        (self.name, self.isRequired, self.isShared) = (fields.text("Name"), fields.flag("Required"), isShared)
        do throws(ConfigEntryError) { try self.read(fields) } catch { self.problem = error.text }
    }

    private mutating func read(_ fields: EntryFields) throws(ConfigEntryError) {
        guard let shape = self.kind?.shape else { throw .invalid("Name: this version has no such extension") }
        var (reader, checks): (EntryReader, EntryChecks) = (.init(), .init())
        let written: [HCLField]
        do throws(ConfigEntryError) {
            written = try reader.object(fields.object("Arguments").value.fields ?? [], shape, at: "Arguments.")
        } catch {
            throw .invalid("Arguments: \(error.text)")
        }
        if let path = reader.unknown.first {
            let isTimeout: Bool = path.asciiLowercased.hasSuffix(".timeout")
            let calls: Bool = self.kind == .authorization || self.kind == .accessLog
            let advice: String = isTimeout && calls ? ". Use Target.Timeout" : ""
            throw .invalid("\(path): \(self.name) has no such argument\(advice)")
        }
        let arguments: EntryFields = .init(HCLValue(.object(written.normalized(shape))))
        checks.rules(of: shape, in: arguments, at: "Arguments.")
        if let problem = checks.problem { throw .invalid(problem) }
        self.arguments = JSONValue(arguments.value).fields
        if arguments.has("ProxyType") { self.proxyType = arguments.text("ProxyType") }
        self.isInbound = arguments.text(self.kind == .lua ? "Listener" : "ListenerType") != "outbound"
        self.neighbor = arguments.object("InsertOptions").text("FilterName")
        self.location =
            Location(rawValue: arguments.object("InsertOptions").text("Location"))
            ?? (self.neighbor.isEmpty ? .last : .beforeFirstMatch)
        for (place, patch) in arguments.list("Patches").enumerated() {
            self.patches.append(try PropertyPatch(patch, at: "Arguments.Patches[\(place)]."))
        }
        if arguments.has("Config") { try self.readTarget(arguments.object("Config")) }
    }

    private mutating func readTarget(_ config: EntryFields) throws(ConfigEntryError) {
        self.usesGRPC = config.has("GrpcService")
        let service: String = self.usesGRPC ? "GrpcService" : "HttpService"
        let target: EntryFields = config.object(service).object("Target")
        guard target.has("URI") else {
            self.target = .upstream(target.object("Service").text("Name"))
            return
        }
        let path: String = "Arguments.Config.\(service).Target.URI"
        let text: Substring = target.text("URI").split(separator: "://", maxSplits: 1).last ?? ""
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[colon...].dropFirst()), port > 0 else {
            throw .invalid("\(path): must be a host with a port, such as \"127.0.0.1:9191\"")
        }
        var host: String = text[..<colon].filter { $0 != "[" && $0 != "]" }
        if ["", "localhost"].contains(host) { host = "127.0.0.1" }
        guard self.proxyType != Self.sidecar || ["127.0.0.1", "::1"].contains(host) else {
            throw .invalid("\(path): the host must be localhost, 127.0.0.1 or ::1. Use Service for other servers")
        }
        guard IPAddress(host) != nil || EntryChecks.isHost(host) && !host.contains(where: "*:".contains) else {
            throw .invalid("\(path): \(quote(host)) is neither a host name nor an IP address")
        }
        self.target = .address(host: host, port: Int(port))
    }
}

extension ConfigEntry {
    /// True if proxies would run code that the entry brings. As in Consul, writing it then needs `mesh:write`, too.
    /// It may be asked before `validate`.
    public var runsCode: Bool {
        self.fields.list("EnvoyExtensions").contains {
            [.lua, .wasm].contains(EnvoyExtension.Kind(rawValue: $0.text("Name")))
        }
    }

    /// True if a filter that restricts access is new, or if the overrides of listeners differ.
    func extensionsCloseConnections(after old: ConfigEntry?) -> Bool {
        !Set(self.guards.map(\.id)).isSubset(of: old?.guards.map(\.id) ?? [])
            || self.listenerPatches != old?.listenerPatches ?? []
    }

    private var guards: [EnvoyExtension] {
        EnvoyExtension.all(in: self.fields).filter { $0.isFilter && $0.failsClosed }
    }

    private var listenerPatches: [PropertyPatch] {
        EnvoyExtension.all(in: self.fields).flatMap(\.patches).filter { $0.resource == .listener }
    }
}

extension EntryChecks {
    mutating func extensions(_ fields: EntryFields) {
        for (place, one) in EnvoyExtension.all(in: fields).enumerated() {
            if let problem = one.problem { self.demand(false, "", "EnvoyExtensions[\(place)].\(problem)") }
        }
    }
}

extension UnusedSettings {
    mutating func extensions(_ fields: EntryFields) {
        for (place, (one, written)) in zip(EnvoyExtension.all(in: fields), fields.list("EnvoyExtensions")).enumerated()
        {
            let path: String = "EnvoyExtensions[\(place)]."
            self.note(
                ["ConsulVersion", "EnvoyVersion"], of: written, at: path, "the extension applies to all versions")
            let isBefore: Bool = [.beforeFirstMatch, .beforeLastMatch].contains(one.location)
            let isEarly: Bool =
                one.location == .first || one.neighbor.hasSuffix(".jwt_authn")
                || isBefore && one.neighbor.hasSuffix(".rbac")
            self.note(
                isEarly && one.isInbound, path + "Arguments.InsertOptions",
                "the filter comes right after the checks of tokens and intentions, never before them")
        }
    }
}
