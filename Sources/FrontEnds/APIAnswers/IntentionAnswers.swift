import JSON
import MeshPolicy
import Registry

/// `/v1/connect/intentions…`
public struct IntentionRow: Codable, Sendable {
    public var ID: String?
    public var Description: String?
    @WriteOnly var SourceNS: String? = "default"
    public var SourceName: String
    @WriteOnly var DestinationNS: String? = "default"
    public var DestinationName: String
    public var SourcePeer: String?
    @WriteOnly var SourceType: String? = "consul"
    public var Action: String?
    public var Permissions: [JSONPiece]?
    public var Meta: JSONMap<String>?
    public var Precedence: Int?
    public var CreatedAt: String?
    @WriteOnly var UpdatedAt: String?
    @WriteOnly var CreateIndex: UInt64?
    @WriteOnly var ModifyIndex: UInt64?
}

extension IntentionRow {
    public init(_ intention: Intention) {
        self.init(
            ID: intention.legacyID.nilIfEmpty, Description: intention.description, SourceName: intention.source,
            DestinationName: intention.destination, SourcePeer: intention.peer,
            Meta: JSONMap(StringMap(intention.meta).pairs.map { ($0.key, $0.value) }), Precedence: intention.precedence,
            CreatedAt: intention.createdAt.nilIfEmpty ?? goZeroTime,
            UpdatedAt: intention.updatedAt.nilIfEmpty ?? goZeroTime, CreateIndex: intention.createIndex,
            ModifyIndex: intention.modifyIndex)
        switch intention.rule {
        case .action(let action): self.Action = action.rawValue
        case .permissions(let all): self.Permissions = all.map { one in JSONPiece { $0.raw(json: one.json) } }
        }
    }
}

/// `/v1/connect/intentions/check`. Only `?explain` gives more than `Allowed`, and only from servers that know it.
public struct IntentionVerdict: Codable, Sendable {
    public var Allowed: Bool
    @WriteOnly var DecidedBy: String?
    @WriteOnly var Permission: Int?
    public var Reason: String?
    public var Default: String?
    @WriteOnly var Intentions: [IntentionRow]?
}

extension IntentionVerdict {
    public init(_ action: Intention.Action) { self.init(Allowed: action == .allow) }

    public init(_ found: IntentionExplanation) {
        self.init(
            Allowed: found.verdict.action == .allow, DecidedBy: found.kind, Permission: found.permission,
            Reason: found.text, Default: found.fallback.rawValue, Intentions: found.intentions.map { IntentionRow($0) })
    }
}

/// `/v1/agent/connect/rules/…`: who may connect to a service.
public struct ConnectionRules: Codable, Sendable {
    /// The decisions by service name, in lower case.
    public var Sources: JSONMap<Bool>
    public var Others: Bool
    /// See `EnvoyOnlySettings`. Each is nil instead of empty.
    public var InboundNeedsEnvoy: [String]?
    public var OutboundNeedsEnvoy: [String]?
    public var Ignored: [String]?

    /// If inbound calls need Envoy, everybody is denied.
    public init(_ rules: DestinationRules, _ settings: EnvoyOnlySettings) {
        func allows(_ source: String) -> Bool {
            settings.inbound.isEmpty && rules.decide(from: source, request: nil) == .allow
        }
        self.InboundNeedsEnvoy = settings.inbound.isEmpty ? nil : settings.inbound
        self.OutboundNeedsEnvoy = settings.outbound.isEmpty ? nil : settings.outbound
        self.Ignored = settings.ignored.isEmpty ? nil : settings.ignored
        self.Sources = JSONMap(
            rules.intentions.map(\.source).filter { $0 != Intention.anyone }.map { ($0, allows($0)) })
        self.Others = allows(Intention.anyone)
    }
}
