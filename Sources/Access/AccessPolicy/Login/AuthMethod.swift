import Units

/// A way to get a token for a credential of another system (see Consul's API documentation, "ACL Auth Methods").
public struct AuthMethod: AccessRecord {
    public static let kind = "acl-auth-method"

    /// The name in small letters, because names are unique without regard to case.
    public var id = ""
    public var name = ""
    public var displayName = ""
    public var description = ""
    /// The stored record has its secrets sealed.
    public var settings = AuthMethodSettings()
    /// `Config` in JSON as the client wrote it, without the texts that may contain secrets. Nil if `settings` tell it all.
    public var writtenConfig: String?
    /// The selectors of `NamespaceRules`; nil for none. Each of these rules leads to the namespace `default`.
    public var namespaceSelectors: [String]?
    /// How long its tokens live, in nanoseconds; 0 for no end.
    public var tokenLife: UInt64 = 0
    /// `local`, `global`, or "" for `local`.
    public var locality = ""
    /// The name of its tokens, with variables; "" for none.
    public var tokenNameFormat = ""
    /// How many living tokens it may have; 0 for `usualMostTokens`.
    public var mostTokens: UInt32 = 0
    public var contentHash = ""
    /// Identifies the method: another one with the same name has another index.
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    private enum CodingKeys: String, CodingKey {
        case name, displayName, description, settings, tokenLife, locality, tokenNameFormat, mostTokens
        case writtenConfig, namespaceSelectors
    }

    /// This many tokens take about 100 MB in the memory and the snapshots of each server.
    public static let usualMostTokens: UInt32 = 100_000

    public init() {}

    public var alias: String { "" }

    public static func id(of name: String) -> String { name.lowercased() }

    public var tokenLimit: Int { Int(self.mostTokens == 0 ? Self.usualMostTokens : self.mostTokens) }

    /// Throws if the method can't replace `existing`, or can't be created if that is nil.
    public func check(replacing existing: AuthMethod?) throws(AccessRecordError) {
        if self.name.isEmpty { throw AccessRecordError("Invalid Auth Method: no Name is set") }
        guard isRecordName(self.name, longest: 128, mayHaveSlash: false) else {
            throw AccessRecordError(
                "Invalid Auth Method: invalid Name. Only alphanumeric characters, '-' and '_' are allowed")
        }
        if let existing, existing.settings.kind != self.settings.kind {
            throw AccessRecordError("the Type field of an Auth Method is immutable")
        }
        if self.tokenLife != 0 {
            let life = GoDuration.format(Nanoseconds(self.tokenLife))
            let (least, most) = (AccessTokenDraft.shortestLife, AccessTokenDraft.longestLife)
            if self.tokenLife > most.rawValue {
                throw AccessRecordError("MaxTokenTTL \(life) cannot be more than \(GoDuration.format(most))")
            }
            if self.tokenLife < least.rawValue {
                throw AccessRecordError("MaxTokenTTL \(life) cannot be less than \(GoDuration.format(least))")
            }
        }
        guard ["", "local", "global"].contains(self.locality) else {
            throw AccessRecordError("Invalid Auth Method: TokenLocality should be one of 'local' or 'global'")
        }
        do throws(AccessRecordError) {
            try self.settings.check()
            let variables = self.settings.variables + ["auth_method_name", "auth_method_type"]
            try NameTemplate(self.tokenNameFormat).check(variables)
        } catch {
            throw AccessRecordError("Invalid Auth Method: \(error.text)")
        }
    }

    /// The name of the token for this identity; "" without a format.
    /// - Parameter suffix: tells tokens with the same name apart.
    public func tokenName(for identity: ProvenIdentity, suffix: String) throws(AccessRecordError) -> String {
        if self.tokenNameFormat.isEmpty { return "" }
        let name = try NameTemplate(self.tokenNameFormat).filled { variable in
            switch variable {
            case "auth_method_name": self.name
            case "auth_method_type": self.settings.kind.rawValue
            default: identity.value(of: variable, from: self.settings)
            }
        }
        return "\(name)-\(suffix)"
    }
}

extension AuthMethodSettings {
    /// The variables that binding rules may use, such as `value.team`.
    public var variables: [String] {
        switch self.kind {
        case .jwt, .oidc: self.claims.values.sorted().map { "value." + $0 }
        case .kubernetes: ["serviceaccount.name", "serviceaccount.namespace", "serviceaccount.uid"]
        }
    }
}

extension ProvenIdentity {
    /// A variable of the method that the credential does not contain is "". Nil for other variables.
    /// - Parameter variable: such as `value.team`.
    func value(of variable: String, from method: AuthMethodSettings) -> String? {
        method.variables.contains(variable) ? self.claim(of: variable) ?? "" : nil
    }

    /// Nil if the credential does not contain it.
    func claim(of variable: String) -> String? {
        variable.firstIndex(of: ".").flatMap { self.values[String(variable[$0...].dropFirst())] }
    }
}
