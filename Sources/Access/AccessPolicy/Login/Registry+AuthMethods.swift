import Registry

// Deleting an auth method ends its binding rules and tokens at once: they contain its create index, and from then on all
// queries leave them out. The leader removes their documents later.

extension Registry {
    /// The auth methods, in order of their names.
    public func authMethods() -> Answer<[AuthMethod]> {
        self.documents(AuthMethod.kind).map { documents in documents.compactMap { AuthMethod($0) } }
    }

    public func authMethod(_ name: String) -> Answer<AuthMethod?> {
        self.document(AuthMethod.kind, namedExactly: AuthMethod.id(of: name)).map { $0.flatMap { AuthMethod($0) } }
    }

    /// The binding rules, in order of their ids.
    /// - Parameter method: the name of an auth method; "" for all.
    public func bindingRules(of method: String = "") -> Answer<[BindingRule]> {
        let id = AuthMethod.id(of: method)
        let found = id.isEmpty ? self.documents(BindingRule.kind) : self.documents(BindingRule.kind, mentioning: [id])
        return found.map { documents in
            documents.compactMap { BindingRule($0) }.filter { rule in
                (id.isEmpty || AuthMethod.id(of: rule.method) == id)
                    && self.hasAuthMethod(rule.method, createdAt: rule.methodIndex)
            }
        }
    }

    public func bindingRule(_ id: String) -> Answer<BindingRule?> {
        self.document(BindingRule.kind, namedExactly: id.lowercased()).map { document in
            guard let rule = document.flatMap({ BindingRule($0) }),
                self.hasAuthMethod(rule.method, createdAt: rule.methodIndex)
            else { return nil }
            return rule
        }
    }

    /// False if the method was deleted, even if there is another one with its name.
    func hasAuthMethod(_ name: String, createdAt index: UInt64) -> Bool {
        self.document(AuthMethod.kind, namedExactly: AuthMethod.id(of: name)).value?.createIndex == index
    }

    /// Nil for a token of a deleted auth method.
    func living(_ token: AccessToken?) -> AccessToken? {
        guard let token, let index = token.methodIndex else { return token }
        return self.hasAuthMethod(token.method, createdAt: index) ? token : nil
    }

    /// Repairs a backup of a cluster that 0.5.0 or an older version had restored. That restore lowered the create indexes of a
    /// method, its rules and its tokens to one value, but not the references to the method.
    public var withRelinkedLogins: Registry {
        var state: Registry = self
        for method in self.documents(AuthMethod.kind).value {
            let index: UInt64 = method.createIndex
            let rules: [BindingRule] = self.records(BindingRule.self, createdAt: index)
                .filter { AuthMethod.id(of: $0.method) == method.name }
            let tokens: [AccessToken] = self.records(AccessToken.self, createdAt: index)
                .filter { AuthMethod.id(of: $0.method) == method.name }
            // Lower references belong to deleted methods of the same name.
            let references: [UInt64] = rules.map(\.methodIndex) + tokens.compactMap(\.methodIndex)
            guard let former = references.max(), former > index else { continue }
            for var rule in rules where rule.methodIndex == former {
                rule.methodIndex = index
                state.load(record: rule)
            }
            for var token in tokens where token.methodIndex == former {
                token.methodIndex = index
                state.load(record: token)
            }
        }
        return state
    }

    private func records<Record: AccessRecord>(_: Record.Type, createdAt index: UInt64) -> [Record] {
        self.documents(Record.kind).value.filter { $0.createIndex == index }.compactMap { Record($0) }
    }

    private mutating func load(record: some AccessRecord) {
        var document: Document = record.document
        (document.createIndex, document.modifyIndex) = (record.createIndex, record.modifyIndex)
        self.load(document)
    }
}
