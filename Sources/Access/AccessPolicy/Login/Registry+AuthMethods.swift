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
}
