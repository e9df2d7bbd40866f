import Pattern

extension PreparedQuery {
    /// The longest name for a template, in bytes. Each expression may copy it.
    static let longestTemplateName = 512
    /// The most bytes in all texts of a filled template.
    static let largestFilledTemplate = 1 << 20

    /// Rejects a template that is invalid for every name. Queries without a template are always accepted.
    public func checkTemplate() throws(PreparedQueryError) {
        if !self.isTemplate { return }
        guard self.template.type == "name_prefix_match" else {
            throw .badTemplate("Bad Template.Type '\(self.template.type)'")
        }
        _ = try self.service.changingTexts { text, path throws(PreparedQueryError) in
            do throws(TemplateFault) {
                _ = try TemplateExpression(text)
            } catch {
                throw .badTemplate("Bad format '\(text)' in Service\(path): \(error.text)")
            }
            return text
        }
        // The template's own name is the shortest name that it can match.
        _ = try self.filledIn(for: self.name)
    }

    /// The query with all template expressions replaced for this name.
    func filledIn(for name: String, segment: String = "") throws(PreparedQueryError) -> PreparedQuery {
        guard name.utf8.count <= Self.longestTemplateName else {
            throw .badTemplate("a name for a query template may have \(Self.longestTemplateName) bytes")
        }
        let isBeginning = name.utf8.starts(with: self.name.utf8)
        let rest = isBeginning ? String(decoding: name.utf8.dropFirst(self.name.utf8.count), as: UTF8.self) : name
        let scope = TemplateScope(
            variables: ["name.full": name, "name.prefix": self.name, "name.suffix": rest, "agent.segment": segment],
            matches: try self.matches(in: name))
        var query = self
        var room = Self.largestFilledTemplate
        query.service = try self.service.changingTexts { text, path throws(PreparedQueryError) in
            let filled: String
            do throws(TemplateFault) {
                filled = try TemplateExpression(text).value(in: scope).text
            } catch {
                throw .badTemplate("Bad evaluation for '\(text)' in Service\(path): \(error.text)")
            }
            room -= filled.utf8.count
            if room >= 0 { return filled }
            throw .badTemplate("the texts of a query template may have \(Self.largestFilledTemplate) bytes when filled")
        }
        if self.template.removesEmptyTags { query.service.tags = (query.service.tags ?? []).filter { !$0.isEmpty } }
        return query
    }

    /// The whole match and its groups; empty when the pattern does not match.
    private func matches(in name: String) throws(PreparedQueryError) -> [String] {
        if self.template.pattern.isEmpty { return [] }
        let pattern: Pattern
        do throws(PatternError) {
            pattern = try Pattern(self.template.pattern)
        } catch {
            throw .badTemplate("Bad Regexp: \(error)")
        }
        guard let match = pattern.firstMatch(in: name) else { return [] }
        return [String(name[match.range])] + match.groups.map { group in group.map { String(name[$0]) } ?? "" }
    }
}

extension PreparedQuery.Service {
    /// `path` is Consul's name for the position of the text.
    typealias TextChange = (_ text: String, _ path: String) throws(PreparedQueryError) -> String

    /// Applies `change` to each text, in Consul's order.
    func changingTexts(_ change: TextChange) throws(PreparedQueryError) -> Self {
        var service = self
        service.name = try change(self.name, ".Service")
        service.samenessGroup = try change(self.samenessGroup, ".SamenessGroup")
        service.failover.datacenters = try Self.each(self.failover.datacenters, ".Failover.Datacenters", change)
        for (position, target) in (self.failover.targets ?? []).enumerated() {
            let path = ".Failover.Targets[\(position)]"
            service.failover.targets?[position].peer = try change(target.peer, path + ".Peer")
            service.failover.targets?[position].datacenter = try change(target.datacenter, path + ".Datacenter")
        }
        service.ignoredChecks = try Self.each(self.ignoredChecks, ".IgnoreCheckIDs", change)
        service.near = try change(self.near, ".Near")
        service.tags = try Self.each(self.tags, ".Tags", change)
        service.nodeMeta = try Self.each(self.nodeMeta, ".NodeMeta", change)
        service.serviceMeta = try Self.each(self.serviceMeta, ".ServiceMeta", change)
        service.peer = try change(self.peer, ".Peer")
        return service
    }

    private static func each(
        _ texts: [String]?, _ path: String, _ change: TextChange
    ) throws(PreparedQueryError) -> [String]? {
        guard let texts else { return nil }
        var changed: [String] = []
        for (position, text) in texts.enumerated() { changed.append(try change(text, "\(path)[\(position)]")) }
        return changed
    }

    private static func each(
        _ map: [String: String]?, _ path: String, _ change: TextChange
    ) throws(PreparedQueryError) -> [String: String]? {
        guard var map else { return nil }
        // Sort the keys, so that the same error is reported each time.
        for (key, text) in map.sorted(by: { $0.key < $1.key }) { map[key] = try change(text, "\(path)[\(key)]") }
        return map
    }
}
