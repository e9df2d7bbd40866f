import Registry
import Units

/// The rights of a login.
public struct LoginGrants: Sendable, Equatable {
    public var grants = AccessGrants()
    /// The ids of roles.
    public var roles: [String] = []

    public init() {}

    /// Adds up what all matching rules give. Roles and policies that don't exist are left out.
    /// - Parameters:
    ///   - rules: of the auth method that has proven the identity.
    ///   - method: that method's settings.
    ///   - datacenter: where node identities are valid.
    public init(
        of identity: ProvenIdentity, by rules: [BindingRule], from method: AuthMethodSettings,
        in registry: Registry, datacenter: String
    ) throws(LoginFailure) {
        for rule in rules where rule.matches(identity, from: method.kind) {
            // A kind that only newer versions know gives no right here.
            guard let target = BindingRule.Target(rawValue: rule.type) else { continue }
            let bound: BoundName
            var missing: String?
            do throws(AccessRecordError) {
                bound = try BoundName(rule, target) { variable in
                    if identity.claim(of: variable) == nil { missing = missing ?? variable }
                    return identity.value(of: variable, from: method)
                }
            } catch {
                let text = "cannot compute \"\(rule.type)\" bind name for bind target: \(error.text)"
                throw LoginFailure(.failed, "\(text) (binding rule \(rule.id))")
            }
            if !bound.isValid {
                let name = target == .template ? bound.templateName : bound.name
                let text = "computed \"\(rule.type)\" bind name for bind target is invalid: \"\(name)\""
                let reason = missing.map { variable in
                    let claim = method.claims.first { "value." + $0.value == variable }?.key ?? variable
                    return ": the login lacks the claim \"\(claim)\" for \(variable)"
                }
                throw LoginFailure(.failed, "\(text) (binding rule \(rule.id)\(reason ?? ""))")
            }
            // Without the claim, `admin${value.team}` would name the role `admin`.
            if missing == nil { self.add(target, bound, registry, datacenter) }
        }
        if self == LoginGrants() { throw LoginFailure(.denied, "Permission denied") }
    }

    private mutating func add(
        _ target: BindingRule.Target, _ bound: BoundName, _ registry: Registry, _ datacenter: String
    ) {
        switch target {
        case .service: join(.init(name: bound.name), to: &self.grants.services)
        case .node: join(.init(name: bound.name, datacenter: datacenter), to: &self.grants.nodes)
        case .template: join(bound.templatedPolicy, to: &self.grants.templates)
        case .role: join(registry.accessRole(named: bound.name).value?.id, to: &self.roles)
        case .policy: join(registry.accessPolicy(named: bound.name).value?.id, to: &self.grants.policies)
        }
    }
}

/// Two rules may give the same.
private func join<Element: Equatable>(_ element: Element?, to list: inout [Element]) {
    if let element, !list.contains(element) { list.append(element) }
}
