import Filter
import Units

/// Says which rights a login gets (see Consul's API documentation, "ACL Binding Rules").
public struct BindingRule: AccessRecord {
    public static let kind = "acl-binding-rule"

    public enum Target: String, Sendable {
        case service, node, role, policy
        case template = "templated-policy"
    }

    public var id = ""
    public var description = ""
    /// The name of the auth method whose logins it is for.
    public var method = ""
    /// The create index of that method. The rule has no effect for a later method with the same name.
    public var methodIndex: UInt64 = 0
    /// A filter for identities; "" for all.
    public var selector = ""
    /// The kind of right that a login gets: a `Target`, or a kind that only newer versions know.
    public var type = ""
    /// The name of the target, with variables.
    public var name = ""
    /// The value of the templated policy's variable, with variables.
    public var templateName = ""
    public var contentHash = ""
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    private enum CodingKeys: String, CodingKey {
        case description, method, methodIndex, selector, type, name, templateName
    }

    public init() {}

    public var alias: String { "" }

    /// Throws if the rule is invalid for its method.
    public func check(for method: AuthMethod) throws(AccessRecordError) {
        if !self.selector.isEmpty {
            do throws(FilterError) {
                _ = try method.settings.kind.filter(self.selector)
            } catch {
                throw AccessRecordError("invalid Binding Rule: Selector is invalid: \(error.text)")
            }
        }
        if self.type.isEmpty { throw AccessRecordError("Invalid Binding Rule: no BindType is set") }
        if self.name.isEmpty { throw AccessRecordError("Invalid Binding Rule: no BindName is set") }
        guard let target = Target(rawValue: self.type) else {
            throw AccessRecordError("Invalid Binding Rule: unknown BindType \"\(self.type)\"")
        }
        let known = method.settings.variables
        let bound: BoundName
        do throws(AccessRecordError) {
            bound = try BoundName(self, target) { known.contains($0) ? "x" : nil }
        } catch {
            throw AccessRecordError("Invalid Binding Rule: invalid BindName: \(error.text)")
        }
        if !bound.isValid { throw AccessRecordError("Invalid Binding Rule: invalid BindName") }
    }

    /// The claims in the selector that the method gives to no login, such as `value.taem`.
    public func unmappedClaims(in method: AuthMethodSettings) -> [String] {
        guard method.kind != .kubernetes, let expression = try? FilterExpression(self.selector) else { return [] }
        let mapped = Set(method.variables + method.listClaims.values.map { "list." + $0 })
        let used = expression.selectors.filter { $0.count > 1 }.map { "\($0[0]).\($0[1])" }
        return Set(used).subtracting(mapped).sorted()
    }

    /// A comparison with a claim that the identity lacks never makes the rule match, not even in a negation. False for
    /// everybody if this version can't read the selector.
    func matches(_ identity: ProvenIdentity, from kind: AuthMethodSettings.Kind) -> Bool {
        self.selector.isEmpty || (try? kind.filter(self.selector).admits(identity)) ?? false
    }
}

/// The target of a rule for one login.
struct BoundName {
    var name: String
    /// The name of the template. Only templated policies have one.
    var templateName = ""
    var isValid: Bool

    init(
        _ rule: BindingRule, _ target: BindingRule.Target, _ value: (String) -> String?
    ) throws(AccessRecordError) {
        if target == .template {
            // Only the variable's value can differ from login to login.
            self.name = rule.name
            self.templateName = try NameTemplate(rule.templateName).filled(value)
            let policy = AccessGrants.TemplatedPolicy(template: self.name, name: self.templateName)
            self.isValid = (try? policy.check()) != nil
            return
        }
        self.name = try NameTemplate(rule.name).filled(value)
        self.isValid =
            switch target {
            case .service, .node: isIdentityName(self.name)
            case .role: isRecordName(self.name, longest: 256, mayHaveSlash: false)
            case .policy: isRecordName(self.name, longest: 128, mayHaveSlash: true)
            case .template: true
            }
    }

    var templatedPolicy: AccessGrants.TemplatedPolicy { .init(template: self.name, name: self.templateName) }
}

extension AuthMethodSettings.Kind {
    private static let claims = FilterSchema<ProvenIdentity>([
        "value": .map({ $0.values[$1] }, isEmpty: { $0.values.isEmpty }),
        "list": .listMap({ $0.lists[$1] }, isEmpty: { $0.lists.isEmpty }),
    ])
    private static let account = FilterSchema<ProvenIdentity>([
        "serviceaccount": .object(
            { $0 },
            FilterSchema<ProvenIdentity>([
                "name": .string { $0.values["name"] ?? "" }, "namespace": .string { $0.values["namespace"] ?? "" },
                "uid": .string { $0.values["uid"] ?? "" },
            ]))
    ])

    public func filter(_ selector: String) throws(FilterError) -> RowFilter<ProvenIdentity> {
        let schema =
            switch self {
            case .jwt, .oidc: Self.claims
            case .kubernetes: Self.account
            }
        return try schema.filter(try FilterExpression(selector)) { identity, path in
            // `"email" in value` asks whether the claim is there, which is always known.
            guard path.count > 1 else { return true }
            return path[0] == "list" ? identity.lists[path[1]] != nil : identity.values[path[1]] != nil
        }
    }
}
