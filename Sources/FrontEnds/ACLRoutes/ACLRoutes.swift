import AccessPolicy
import ClusterAPI
import HTTPAPI

/// The routes of access control (see Consul's API documentation, "ACL").
public struct ACLRoutes {
    private let login: LoginHandlers
    private let authMethods: AuthMethodHandlers

    public init(identities: any IdentityProviders) {
        let logins = Logins(identities)
        self.login = LoginHandlers(logins: logins)
        self.authMethods = AuthMethodHandlers(logins: logins)
    }

    public var all: [Route] {
        [self.tokenRoutes, self.policyRoutes, self.loginRoutes, self.callerRoutes, Self.removed].flatMap { $0 }
    }

    private var tokenRoutes: [Route] {
        [
            Route(.put, "/v1/acl/bootstrap", AccessHandlers.bootstrap, of: .acl, needs: .free),
            Route(.get, "/v1/acl/replication", AccessHandlers.replication, of: .acl, needs: .free),
            Route(.get, "/v1/acl/token/self", AccessTokenHandlers.own, of: .acl, needs: .free, traits: .small),
            Route(
                .post, "/v1/internal/acl/explain", AccessHandlers.explain, of: .acl, needs: .byContent,
                audit: .internalCall
            ),
            Route(
                .post, "/v1/internal/acl/authorize", AccessHandlers.authorize, of: .acl, needs: .byContent,
                audit: .internalCall),
            Route(
                .get, "/v1/acl/tokens", AccessTokenHandlers.list, of: .acl,
                selects: ["authmethod", "policy", "role", "servicename"], needs: .single(.read, .acl)),
            Route(
                .get, "/v1/acl/token/*", AccessTokenHandlers.read, of: .acl, needs: .single(.read, .acl),
                traits: .secretInPath),
            Route(.put, "/v1/acl/token", AccessTokenHandlers.create, of: .acl, needs: .single(.write, .acl)),
            Route(
                .put, "/v1/acl/token/*", AccessTokenHandlers.update, of: .acl, needs: .single(.write, .acl),
                traits: .secretInPath),
            Route(
                .delete, "/v1/acl/token/*", AccessTokenHandlers.delete, of: .acl, needs: .single(.write, .acl),
                traits: .secretInPath),
        ]
    }

    private var policyRoutes: [Route] {
        [
            Route(.get, "/v1/acl/policies", AccessPolicyHandlers.list, of: .acl, needs: .single(.read, .acl)),
            Route(
                .get, "/v1/acl/policy/*", AccessPolicyHandlers.read, of: .acl, needs: .single(.read, .acl),
                traits: .small),
            Route(
                .get, "/v1/acl/policy/name/*", AccessPolicyHandlers.readByName, of: .acl, needs: .single(.read, .acl),
                traits: .small),
            Route(
                .get, "/v1/acl/roles", AccessRoleHandlers.list, of: .acl, selects: ["policy"],
                needs: .single(.read, .acl)),
            Route(
                .get, "/v1/acl/role/*", AccessRoleHandlers.read, of: .acl, needs: .single(.read, .acl), traits: .small),
            Route(
                .get, "/v1/acl/role/name/*", AccessRoleHandlers.readByName, of: .acl, needs: .single(.read, .acl),
                traits: .small),
            Route(
                .get, "/v1/acl/templated-policies", AccessTemplateHandlers.list, of: .acl, needs: .single(.read, .acl)),
            Route(
                .get, "/v1/acl/templated-policy/name/*", AccessTemplateHandlers.read, of: .acl,
                needs: .single(.read, .acl)),
            Route(
                .post, "/v1/acl/templated-policy/preview/*", AccessTemplateHandlers.preview, of: .acl,
                needs: .single(.read, .acl), audit: .read),
            Route(
                .put, "/v1/acl/policy", AccessPolicyHandlers.create, of: .acl, needs: .single(.write, .acl),
                traits: .sharedWrite),
            Route(
                .put, "/v1/acl/policy/*", AccessPolicyHandlers.update, of: .acl, takes: .ifIndex,
                needs: .single(.write, .acl),
                traits: .sharedWrite),
            Route(
                .delete, "/v1/acl/policy/*", AccessPolicyHandlers.delete, of: .acl, takes: .ifIndex,
                needs: .single(.write, .acl),
                traits: .sharedWrite),
            Route(
                .put, "/v1/acl/role", AccessRoleHandlers.create, of: .acl, needs: .single(.write, .acl),
                traits: .sharedWrite),
            Route(
                .put, "/v1/acl/role/*", AccessRoleHandlers.update, of: .acl, takes: .ifIndex,
                needs: .single(.write, .acl),
                traits: .sharedWrite),
            Route(
                .delete, "/v1/acl/role/*", AccessRoleHandlers.delete, of: .acl, takes: .ifIndex,
                needs: .single(.write, .acl),
                traits: .sharedWrite),
        ]
    }

    private var loginRoutes: [Route] {
        [
            // A number would be forgotten while a login waits for its turn. At worst, a repeated login leaves a token whose
            // secret nobody has seen.
            Route(
                .post, "/v1/acl/login", self.login.login, of: .acl, needs: .free, retry: .always, traits: .asksProvider),
            Route(.post, "/v1/acl/logout", self.login.logout, of: .acl, needs: .free),
            Route(
                .post, "/v1/acl/oidc/auth-url", self.login.authorizationURL, of: .acl, needs: .free, audit: .read,
                traits: .asksProvider),
            Route(.post, "/v1/acl/oidc/callback", self.login.callback, of: .acl, needs: .free, traits: .asksProvider),
            Route(
                .get, "/v1/internal/ui/oidc-auth-methods", LoginMethodHandlers.ofBrowsers, of: .acl, needs: .free,
                audit: .internalCall),
            Route(
                .get, "/v1/internal/ui/login-methods", LoginMethodHandlers.ofPeople, of: .acl, needs: .free,
                audit: .internalCall),
            Route(.get, "/v1/acl/auth-methods", self.authMethods.list, of: .acl, needs: .single(.read, .acl)),
            Route(.get, "/v1/acl/auth-method/*", self.authMethods.read, of: .acl, needs: .single(.read, .acl)),
            Route(
                .get, "/v1/acl/binding-rules", BindingRuleHandlers.list, of: .acl, selects: ["authmethod"],
                needs: .single(.read, .acl)),
            Route(.get, "/v1/acl/binding-rule/*", BindingRuleHandlers.read, of: .acl, needs: .single(.read, .acl)),
            Route(.put, "/v1/acl/auth-method", self.authMethods.write, of: .acl, needs: .single(.write, .acl)),
            Route(.put, "/v1/acl/auth-method/*", self.authMethods.write, of: .acl, needs: .single(.write, .acl)),
            Route(.delete, "/v1/acl/auth-method/*", self.authMethods.delete, of: .acl, needs: .single(.write, .acl)),
            Route(.put, "/v1/acl/binding-rule", BindingRuleHandlers.create, of: .acl, needs: .single(.write, .acl)),
            Route(
                .put, "/v1/acl/binding-rule/*", BindingRuleHandlers.update, of: .acl, takes: .ifIndex,
                needs: .single(.write, .acl)),
            Route(
                .delete, "/v1/acl/binding-rule/*", BindingRuleHandlers.delete, of: .acl, takes: .ifIndex,
                needs: .single(.write, .acl)),
        ]
    }

    private var callerRoutes: [Route] {
        [
            Route(
                .get, NodePath.caller, CallerHandlers.caller, of: .status, needs: .byContent,
                audit: .internalCall
            ),
            Route(
                .get, NodePath.accessIndex, CallerHandlers.index, of: .status, needs: .free, audit: .internalCall),
            Route(
                .get, "/v1/internal/acl/dry-run", AccessUseHandlers.dryRun, of: .status, selects: ["since"],
                needs: .byContent,
                audit: .internalCall),
            Route(
                .get, "/v1/internal/acl/unused", AccessUseHandlers.unused, of: .status, needs: .byContent,
                audit: .internalCall),
            Route(
                .get, NodePath.accessUses, AccessUseHandlers.own, of: .status, needs: .byContent,
                audit: .internalCall),
            Route(
                .put, NodePath.accessUses, AccessUseHandlers.report, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
            Route(
                .put, NodePath.outdatedTokens, CallerHandlers.outdated, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
        ]
    }

    /// Consul has removed these, but older clients still use them.
    public static let removed: [Route] = [
        Route(.get, "/v1/acl/list", AccessHandlers.removed, of: .acl, needs: .free),
        Route(.get, "/v1/acl/info/*", AccessHandlers.removed, of: .acl, needs: .free, traits: .secretInPath),
        Route(.get, "/v1/acl/rules/translate/*", AccessHandlers.removed, of: .acl, needs: .free, traits: .secretInPath),
        Route(.put, "/v1/acl/create", AccessHandlers.removed, of: .acl, needs: .free),
        Route(.put, "/v1/acl/update", AccessHandlers.removed, of: .acl, needs: .free),
        Route(.put, "/v1/acl/destroy/*", AccessHandlers.removed, of: .acl, needs: .free, traits: .secretInPath),
        Route(.put, "/v1/acl/clone/*", AccessHandlers.removed, of: .acl, needs: .free, traits: .secretInPath),
        Route(.post, "/v1/acl/rules/translate", AccessHandlers.removed, of: .acl, needs: .free),
    ]
}
