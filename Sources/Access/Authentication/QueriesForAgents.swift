import AccessPolicy
import ClusterAPI
import PreparedQueries
import Registry

extension Registry {
    /// The prepared queries as client agents get them: without their sessions, and with the rights of each token for the
    /// catalog in place of the token. `LocalQuery` reads them.
    /// - Parameter callers: nil without access control.
    public func queriesForAgents(_ secrets: TokenSecrets, _ callers: (any CallerDirectory)?)
        -> Registry.ShownRows
    {
        let make: @Sendable () -> RegistryPart = {
            var accessors: Set<String> = []
            var lacksToken: Bool = false
            var part: RegistryPart = self.part(ofDocuments: PreparedQuery.kind) { document in
                guard var query = PreparedQuery(document)?.opened(secrets) else { return nil }
                if !query.token.isEmpty {
                    let caller: Caller? = callers?.known(query.token)
                    if let caller { accessors.insert(caller.accessor) } else { lacksToken = callers != nil }
                    query.token =
                        caller.map { String(decoding: $0.forCatalog.wire, as: UTF8.self) } ?? PreparedQuery.hiddenToken
                }
                query.session = ""
                return query.document
            }
            // The logins of others wake no agent, unless one of them may bring a missing token.
            if lacksToken {
                part.watch += self.accessChanges.watch
            } else if !accessors.isEmpty {
                part.watch += self.accessChanges(ofTokens: accessors.sorted(), after: self.accessIndex).watch
            }
            return part
        }
        return (callers == nil ? 0 : self.accessIndex, make)
    }
}

extension Caller {
    /// The rules for nodes and services, without the names of the token and its policies.
    fileprivate var forCatalog: Caller {
        func reduced(_ rights: AccessRights) -> AccessRights {
            let rules: [AccessRules.Rule] = rights.parts.flatMap(\.rules.rules).filter {
                $0.resource == .node || $0.resource == .service
            }
            return AccessRights(
                [AccessRights.Part(AccessSource(name: ""), AccessRules(rules))], defaultPolicy: rights.defaultPolicy)
        }
        return Caller(
            self.kind, expiration: self.expiration, rights: reduced(self.rights),
            farRights: self.far.mapValues { reduced($0.rights) })
    }
}
