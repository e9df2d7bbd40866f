import MeshPolicy

extension TokenRequirement {
    /// For each route, the other tokens with which later routes lead to one of its services. Nil stands for no token.
    public static func rivals(of tokens: [TokenRequirement?], leadingTo services: [[ServiceIdentity]])
        -> [Set<TokenRequirement?>]
    {
        var byService: [ServiceIdentity: Set<TokenRequirement?>] = [:]
        return zip(tokens, services).reversed().map { (token, reached) -> Set<TokenRequirement?> in
            defer { for service in reached { byService[service, default: []].insert(token) } }
            return Set(reached.flatMap { byService[$0] ?? [] }).subtracting([token])
        }.reversed()
    }
}
