import Registry
import Units

// Names compare without case, and so do ids, because UUIDs are the same in capitals.

extension Registry {
    // MARK: - Tokens

    /// The tokens, in order of their ids. The anonymous token is always there.
    public func accessTokens() -> Answer<[AccessToken]> {
        self.documents(AccessToken.kind).map { documents in
            let tokens = documents.compactMap { self.living(AccessToken($0)) }
            return tokens.contains { $0.id == ReservedID.anonymous } ? tokens : [.anonymous] + tokens
        }
    }

    /// - Parameter accessor: the token's public name.
    public func accessToken(_ accessor: String) -> Answer<AccessToken?> {
        self.document(AccessToken.kind, namedExactly: accessor.lowercased()).map { document in
            document.map { self.living(AccessToken($0)) } ?? (accessor == ReservedID.anonymous ? .anonymous : nil)
        }
    }

    /// Finds the token whose secret has this keyed hash.
    public func accessToken(withSecretHash hash: String) -> Answer<AccessToken?> {
        self.document(AccessToken.kind, hash).map { document in
            document.flatMap { $0.alias == hash ? self.living(AccessToken($0)) : nil }
        }
    }

    /// The token that requests without a token use.
    public var anonymousAccessToken: AccessToken { self.accessToken(ReservedID.anonymous).value ?? .anonymous }

    // MARK: - Policies

    /// The policies, in order of their ids, so those of the program come first.
    public func accessPolicies() -> Answer<[StoredAccessPolicy]> {
        self.documents(StoredAccessPolicy.kind).map { documents in
            let stored = documents.compactMap { StoredAccessPolicy($0) }
            let builtins = StoredAccessPolicy.builtins.filter { builtin in !stored.contains { $0.id == builtin.id } }
            return (builtins + stored).sorted { $0.id < $1.id }
        }
    }

    public func accessPolicy(_ id: String) -> Answer<StoredAccessPolicy?> {
        let id = id.lowercased()
        return self.document(StoredAccessPolicy.kind, namedExactly: id).map { document in
            document.map { StoredAccessPolicy($0) } ?? StoredAccessPolicy.builtins.first { $0.id == id }
        }
    }

    public func accessPolicy(named name: String) -> Answer<StoredAccessPolicy?> {
        let alias = name.lowercased()
        return self.document(StoredAccessPolicy.kind, alias).map { document in
            if let document, document.alias == alias { return StoredAccessPolicy(document) }
            guard let builtin = StoredAccessPolicy.builtins.first(where: { $0.alias == alias }) else { return nil }
            // Somebody may have given it another name.
            return self.document(StoredAccessPolicy.kind, namedExactly: builtin.id).value == nil ? builtin : nil
        }
    }

    // MARK: - Roles

    /// The roles, in order of their ids.
    public func accessRoles() -> Answer<[AccessRole]> {
        self.documents(AccessRole.kind).map { documents in documents.compactMap { AccessRole($0) } }
    }

    public func accessRole(_ id: String) -> Answer<AccessRole?> {
        self.document(AccessRole.kind, namedExactly: id.lowercased()).map { $0.flatMap { AccessRole($0) } }
    }

    public func accessRole(named name: String) -> Answer<AccessRole?> {
        let alias = name.lowercased()
        return self.document(AccessRole.kind, alias).map { document in
            document.flatMap { $0.alias == alias ? AccessRole($0) : nil }
        }
    }

    // MARK: - Links

    /// The ids of policies that a client names, each once. The id counts if a link has both.
    public func accessPolicyIDs(_ links: [AccessLink]) throws(AccessRecordError) -> [String] {
        try self.ids(links, "policy", { self.accessPolicy($0).value?.id }, { self.accessPolicy(named: $0).value?.id })
    }

    /// The ids of roles that a client names, each once.
    public func accessRoleIDs(_ links: [AccessLink]) throws(AccessRecordError) -> [String] {
        try self.ids(links, "role", { self.accessRole($0).value?.id }, { self.accessRole(named: $0).value?.id })
    }

    private func ids(
        _ links: [AccessLink], _ what: String, _ byID: (String) -> String?, _ byName: (String) -> String?
    ) throws(AccessRecordError) -> [String] {
        var ids: [String] = []
        // Each look-up decodes a whole record, so a link that is repeated gets only one.
        for link in distinct(links) {
            guard let id = link.id.isEmpty ? byName(link.name) : byID(link.id) else {
                let name = link.id.isEmpty ? "name \"\(link.name)\"" : "ID \"\(link.id)\""
                throw AccessRecordError("No such ACL \(what) with \(name)")
            }
            ids.append(id)
        }
        return distinct(ids)
    }

    // MARK: - Rights

    /// What the holder of a token may do here. The caller checks whether the token has expired.
    /// - Parameter rules: gives a policy's parsed rules. Pass a function that remembers them to save time.
    public func accessRights(
        of token: AccessToken, in datacenter: String, defaultPolicy: AccessRights.DefaultPolicy,
        rules: (StoredAccessPolicy) -> AccessRules = { $0.parsedRules }
    ) -> AccessRights {
        var parts = self.parts(of: token.grants, role: "", datacenter, rules)
        for role in token.roles.compactMap({ self.accessRole($0).value }) {
            parts += self.parts(of: role.grants, role: role.name, datacenter, rules)
        }
        return AccessRights(parts, defaultPolicy: defaultPolicy)
    }

    private func parts(
        of grants: AccessGrants, role: String, _ datacenter: String, _ rules: (StoredAccessPolicy) -> AccessRules
    ) -> [AccessRights.Part] {
        let isHere = { (datacenters: [String]) in datacenters.isEmpty || datacenters.contains(datacenter) }
        let stored = grants.policies.compactMap { self.accessPolicy($0).value }.filter { isHere($0.datacenters) }
        let generated = grants.generated.filter { isHere($0.datacenters) }
        return stored.map { .init(AccessSource(name: $0.name, role: role), rules($0)) }
            + generated.map { .init(AccessSource(name: $0.origin, role: role), $0.rules) }
    }
}
