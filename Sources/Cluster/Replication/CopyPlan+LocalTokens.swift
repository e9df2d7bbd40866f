import AccessPolicy
import Authentication
import Registry

// Two datacenters that were set up alike have equal policies and roles under other ids.
extension CopyPlan {
    /// The local tokens that lose a policy or role to an equal one of the same name, now linked to that one. Each has the modify
    /// index of the stored token.
    public var relinkedTokens: [Document] {
        let policies: [String: String] = self.successors { (old: StoredAccessPolicy, new) in
            old.rules == new.rules && old.datacenters == new.datacenters
        }
        let altered: Set<String> = Set(self.changed.filter { $0.kind == StoredAccessPolicy.kind }.map(\.name))
        let roles: [String: String] = self.successors { (old: AccessRole, new) in
            var grants: AccessGrants = old.grants
            grants.policies = grants.policies.map { policies[$0] ?? $0 }
            return grants == new.grants && altered.isDisjoint(with: grants.policies)
        }
        if policies.isEmpty, roles.isEmpty { return [] }
        return self.state.documents(AccessToken.kind).value.filter { !$0.isShared }.compactMap { stored in
            guard let old = AccessToken(stored) else { return nil }
            var new: AccessToken = old
            new.grants.policies = old.grants.policies.map { policies[$0] ?? $0 }
            new.roles = old.roles.map { roles[$0] ?? $0 }
            if new == old { return nil }
            var document: Document = new.hashed.document
            document.modifyIndex = stored.modifyIndex
            return document
        }
    }

    /// The ids of added records, by those of the removed ones that had their names.
    private func successors<Record: AccessRecord>(where isEqual: (Record, Record) -> Bool) -> [String: String] {
        func records(_ documents: [Document]) -> [Record] {
            documents.filter { $0.kind == Record.kind }.compactMap(Record.init)
        }
        let added: [String: Record] = Dictionary(records(self.added).map { ($0.alias, $0) }) { first, _ in first }
        var found: [String: String] = [:]
        for old in records(self.removed) {
            if let new = added[old.alias], isEqual(old, new) { found[old.id] = new.id }
        }
        return found
    }
}
