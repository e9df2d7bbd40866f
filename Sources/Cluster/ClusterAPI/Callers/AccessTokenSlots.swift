import Synchronization
import Units

/// The tokens that this node uses by itself, and for callers without one (`acl.tokens`).
public struct AccessTokens: Sendable, Equatable, Codable {
    /// The token for every request without a token.
    @EncodedSecret public var standard: Secret = ""
    /// The token for the node's own entries in the catalog.
    @EncodedSecret public var agent: Secret = ""
    /// Opens this agent's own routes even while no server can be reached.
    @EncodedSecret public var recovery: Secret = ""
    @EncodedSecret public var replication: Secret = ""
    /// The token for services that are defined in configuration files.
    @EncodedSecret public var configuredServices: Secret = ""
    @EncodedSecret public var dns: Secret = ""

    /// The raw values are the keys in `acl.tokens`.
    public enum Slot: String, Sendable, CaseIterable, Codable {
        case standard = "default"
        case agent
        case recovery = "agent_recovery"
        case replication
        case configuredServices = "config_file_service_registration"
        case dns

        /// - Parameter name: as in `PUT /v1/agent/token/:slot`, in one of its spellings.
        public init?(named name: String) {
            switch name {
            case "acl_token": self = .standard
            case "acl_agent_token": self = .agent
            case "agent_master", "acl_agent_master_token": self = .recovery
            case "acl_replication_token": self = .replication
            case "dns_token": self = .dns
            default: self.init(rawValue: name)
            }
        }

        fileprivate var field: WritableKeyPath<AccessTokens, Secret> {
            switch self {
            case .standard: \.standard
            case .agent: \.agent
            case .recovery: \.recovery
            case .replication: \.replication
            case .configuredServices: \.configuredServices
            case .dns: \.dns
            }
        }
    }

    public init() {}

    public subscript(slot: Slot) -> Secret {
        get { self[keyPath: slot.field] }
        set { self[keyPath: slot.field] = newValue }
    }
}

/// The tokens in use: those of the configuration, unless a slot was set over the API.
public final class AccessTokenSlots: Sendable {
    /// The slots that were set over the API. "" is a value, too.
    public typealias Chosen = [AccessTokens.Slot: Secret]
    /// Stores them. It may block, and throws if they would be lost at the next start.
    public typealias Save = @Sendable (Chosen) throws -> Void

    private struct State {
        let configured: AccessTokens
        let chosen: Chosen
        let tokens: AccessTokens
        /// Nil without a recovery token.
        let recovery: TokenMark?

        init(_ configured: AccessTokens, _ chosen: Chosen) {
            var tokens = configured
            for (slot, token) in chosen { tokens[slot] = token }
            (self.configured, self.chosen, self.tokens) = (configured, chosen, tokens)
            self.recovery = tokens.recovery.isEmpty ? nil : TokenMark(tokens.recovery.exposed)
        }
    }

    private let state: Mutex<State>
    private let save: Save?
    /// Held while a slot is stored. Requests don't wait for it.
    private let saving = Mutex(())

    /// - Parameter save: nil if slots that are set over the API last only until the process ends.
    public init(_ configured: AccessTokens = AccessTokens(), stored: Chosen = [:], save: Save? = nil) {
        self.state = Mutex(State(configured, stored))
        self.save = save
    }

    public var current: AccessTokens { self.state.withLock { $0.tokens } }

    /// The slots in which the token of the configuration does not count.
    public var overridden: [AccessTokens.Slot] {
        let state = self.state.withLock { $0 }
        return AccessTokens.Slot.allCases.filter {
            !state.configured[$0].isEmpty && state.tokens[$0] != state.configured[$0]
        }
    }

    public func isRecovery(_ token: TokenMark) -> Bool { self.state.withLock { $0.recovery == token } }

    /// Takes the slots that were set over the API, when the agent starts again in the same process.
    public func copy(from former: AccessTokenSlots) {
        let chosen = former.state.withLock { $0.chosen }
        self.state.withLock { $0 = State($0.configured, chosen) }
    }

    /// The token is stored before it takes effect.
    public func set(_ slot: AccessTokens.Slot, to token: Secret) throws {
        try self.saving.withLock { _ in
            try self.save?(self.state.withLock { $0.chosen }.merging([slot: token]) { $1 })
            self.state.withLock { $0 = State($0.configured, $0.chosen.merging([slot: token]) { $1 }) }
        }
    }

    /// Takes the tokens of a configuration that was read again. A token that has changed there replaces one that was set over
    /// the API, unless that one is stored. The next start would decide the same.
    /// - Returns: a function that brings back the earlier configuration.
    public func configure(_ tokens: AccessTokens) -> @Sendable () -> Void {
        let before = self.state.withLock { state in
            let before = state
            state = State(
                tokens, state.chosen.filter { self.save != nil || tokens[$0.key] == before.configured[$0.key] })
            return before
        }
        return { self.state.withLock { $0 = State(before.configured, before.chosen.merging($0.chosen) { $1 }) } }
    }
}
