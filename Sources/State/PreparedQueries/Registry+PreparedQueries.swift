import MeshPolicy
import Registry

extension Registry {
    /// The queries, in order of the ids.
    public func preparedQueries() -> Answer<[PreparedQuery]> {
        self.documents(PreparedQuery.kind).map { $0.compactMap { PreparedQuery($0) } }
    }

    /// Finds a query by its id, in any case. The index is that of all queries.
    public func preparedQuery(withID id: String) -> Answer<PreparedQuery?> {
        let (id, found) = (id.lowercased(), self.document(PreparedQuery.kind, id.lowercased()))
        let query = found.value.flatMap { $0.name == id ? PreparedQuery($0) : nil }
        return Answer(value: query, index: self.documentIndex(PreparedQuery.kind), watch: found.watch)
    }

    /// Finds the query for an id or a name and evaluates its template. Nil when there is none. A query with exactly
    /// this name comes first, then the template with the longest matching prefix.
    /// - Parameter segment: the network segment of the requesting agent.
    public func preparedQuery(
        named name: String, segment: String = ""
    ) throws(PreparedQueryError) -> PreparedQuery? {
        let wanted = name.lowercased()
        if wanted.isEmpty { return nil }
        if let document = self.document(PreparedQuery.kind, wanted).value, let query = PreparedQuery(document) {
            if !query.isTemplate { return query }
            if document.name == wanted { throw .templateByID }
            return try query.filledIn(for: name, segment: segment)
        }
        return try self.template(for: wanted)?.filledIn(for: name, segment: segment)
    }

    /// The longest prefix that is tried, in characters. DNS names are not longer.
    private static let longestBeginning = 255

    private func template(for name: String) -> PreparedQuery? {
        var beginning = Array(name.unicodeScalars.prefix(Self.longestBeginning))
        while !beginning.isEmpty {
            if let found = self.template(named: String(String.UnicodeScalarView(beginning))) { return found }
            beginning.removeLast()
        }
        return self.template(named: PreparedQuery.namelessTemplate)
    }

    private func template(named alias: String) -> PreparedQuery? {
        // A lookup by id may find another query, so compare the alias.
        guard let document = self.document(PreparedQuery.kind, alias).value, document.alias == alias,
            let query = PreparedQuery(document), query.isTemplate
        else { return nil }
        return query
    }
}

// MARK: - Execution

extension Registry {
    /// The instances that a query returns, in the registry's order.
    /// - Parameter connect: true returns only instances that are part of the mesh, whatever the query says.
    public func instances(for query: PreparedQuery.Service, connect: Bool = false) -> [ServiceHealth] {
        let found =
            connect || query.connect
            ? self.meshEndpoints(of: query.name) : self.health(ofService: query.name)
        let all = found.value
        return all.filter { query.admits($0) }
    }

    /// Sorts shuffled instances: the node's own instance first, then the others by distance, as far as it is known.
    public func sorted(_ instances: [ServiceHealth], near node: String) -> [ServiceHealth] {
        var sorted = instances
        if let own = sorted.firstIndex(where: { $0.node.name.lowercased() == node.lowercased() }) {
            sorted.swapAt(0, own)
        }
        self.sortByDistance(&sorted, from: node) { $0.node.name }
        return sorted
    }
}

extension PreparedQuery.Service {
    func admits(_ instance: ServiceHealth) -> Bool {
        let isHealthy = instance.checks.allSatisfy { check in
            switch check.status {
            case .passing: true
            case .warning: !self.onlyPassing || self.ignores(check)
            case .critical: self.ignores(check)
            }
        }
        return isHealthy && self.admits(tags: instance.service.tags)
            && (self.nodeMeta ?? [:]).allSatisfy { instance.node.meta[$0.key] == $0.value }
            && (self.serviceMeta ?? [:]).allSatisfy { instance.service.meta[$0.key] == $0.value }
    }

    private func ignores(_ check: HealthCheck) -> Bool { self.ignoredChecks?.contains(check.id) ?? false }

    private func admits(tags: [String]) -> Bool {
        guard let wanted = self.tags, !wanted.isEmpty else { return true }
        let tags = Set(tags.map { $0.lowercased() })
        return wanted.allSatisfy { tag in
            tag.hasPrefix("!") ? !tags.contains(tag.dropFirst().lowercased()) : tags.contains(tag.lowercased())
        }
    }
}
