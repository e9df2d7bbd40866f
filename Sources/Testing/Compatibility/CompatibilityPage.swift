extension CompatibilityList {
    /// The generated part of each page in Markdown, by the page's name.
    public var pages: [(name: String, text: String)] {
        let commands = self.remarks(.added) { $0.kind == .command }
        return [
            ("compatibility.md", self.features),
            ("command-line.md", Self.table(Row("command", "purpose"), commands) + "\n"),
        ]
    }

    /// Identical, different, missing and additional features. Additional commands have a table of their own.
    private var features: String {
        let same = self.groups(.same, by: \.area).map { Row($0.label, $0.lines.map { "`\($0.name)`" }) }
        // Features that are missing for the same reason share a row. The largest groups come first.
        let missing = self.groups(.missing, by: \.remark).sorted { $0.lines.count > $1.lines.count }.map {
            Row($0.label, $0.lines.map(\.shown))
        }
        return [
            "## Same as in Consul", Self.table(Row("area", "routes and names"), same),
            "## Different from Consul", Self.table(Row("what", "difference"), self.remarks(.differs)),
            "## Not available", Self.table(Row("reason", "what"), missing),
            "## Only in Serai", Self.table(Row("what", "purpose"), self.remarks(.added) { $0.kind != .command }),
        ].joined(separator: "\n\n") + "\n"
    }

    private struct Row {
        var left: String
        var right: String

        init(_ left: String, _ right: String) { self.init(left, [right]) }
        init(_ left: String, _ right: [String]) { (self.left, self.right) = (left, right.joined(separator: ", ")) }
    }

    private static func table(_ head: Row, _ rows: [Row]) -> String {
        ([head, Row("---", "---")] + rows).map { "| \($0.left) | \($0.right) |" }.joined(separator: "\n")
    }

    private func remarks(_ state: State, where isWanted: (Line) -> Bool = { _ in true }) -> [Row] {
        var list = self
        list.lines = self.lines.filter(isWanted)
        return list.groups(state, by: \.remark).map { Row($0.lines.map(\.shown).joined(separator: ", "), $0.label) }
    }

    /// Groups the lines of one state by a label. The groups are in the order of their first lines.
    private func groups(_ state: State, by label: (Line) -> String) -> [(label: String, lines: [Line])] {
        var groups: [(label: String, lines: [Line])] = []
        for line in self.lines where line.state == state {
            let found = label(line)
            if let place = groups.firstIndex(where: { $0.label == found }) {
                groups[place].lines.append(line)
            } else {
                groups.append((found, [line]))
            }
        }
        return groups
    }
}

extension CompatibilityList.Line {
    /// The name with its kind, for lists that contain several kinds.
    fileprivate var shown: String {
        switch self.kind {
        case .route, .parameter, .name: "`\(self.name)`"
        case .command: "`serai \(self.name)`"
        case .check: "`\(self.name)` checks"
        case .watch: "`\(self.name)` watches"
        }
    }

    /// The group of the feature, for example `/v1/kv` for a route.
    fileprivate var area: String {
        switch self.kind {
        case .route:
            let path = self.name.split(separator: " ").last ?? ""
            return "`/" + path.split(separator: "/").prefix(2).joined(separator: "/") + "`"
        case .parameter: return "query parameters"
        case .command: return "command line"
        case .name: return "DNS names"
        case .check: return "health checks"
        case .watch: return "watches"
        }
    }
}
