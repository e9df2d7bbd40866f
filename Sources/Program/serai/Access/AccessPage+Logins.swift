import JSON
import Terminal
import Units

extension AccessPage {
    public static func authMethod(_ method: AccessObject, meta: Bool) -> String {
        var page = AccessPage(width: 15)
        page.rows(method, ["Name", "Type"])
        if !method["DisplayName"].isEmpty { page.row("DisplayName", method["DisplayName"]) }
        page.row("Description", method["Description"])
        for label in ["MaxTokenTTL", "TokenLocality"] where !method[label].isEmpty { page.row(label, method[label]) }
        if !method["TokenNameFormat"].isEmpty {
            // The label is too long for the column.
            page.text += "TokenNameFormat: \(method["TokenNameFormat"])\n"
        }
        page.tokens(of: method)
        if meta { page.meta(method) }
        return page.text + "Config:\n" + ((try? JSONText.indented(method.fields["Config"] ?? .null)) ?? "{}")
    }

    public static func authMethods(_ methods: [AccessObject], meta: Bool) -> String {
        methods.map { method in
            var page = AccessPage(width: 14, indent: "   ")
            page.row("Type", method["Type"])
            if !method["DisplayName"].isEmpty { page.row("DisplayName", method["DisplayName"]) }
            page.row("Description", method["Description"])
            page.tokens(of: method)
            if meta { page.meta(method) }
            return method["Name"] + ":\n" + page.text
        }.joined()
    }

    /// Consul's agents don't tell.
    private mutating func tokens(of method: AccessObject) {
        guard let count = method.fields["TokenCount"]?.integer, let most = method.fields["MaxTokens"]?.integer else {
            return
        }
        self.row("Tokens", "\(count) of at most \(most)")
    }

    public static func bindingRule(_ rule: AccessObject, meta: Bool) -> String {
        var page = AccessPage(width: 14)
        page.row("ID", rule["ID"])
        page.details(of: rule, meta: meta)
        return page.text
    }

    public static func bindingRules(_ rules: [AccessObject], meta: Bool) -> String {
        rules.map { rule in
            var page = AccessPage(width: 14, indent: "   ")
            page.details(of: rule, meta: meta)
            return rule["ID"] + ":\n" + page.text
        }.joined()
    }

    private mutating func details(of rule: AccessObject, meta: Bool) {
        self.rows(rule, ["AuthMethod", "Description", "BindType", "BindName"])
        let variables = AccessObject(rule.fields["BindVars"] ?? .null)
        let name = variables["name"].isEmpty ? variables["Name"] : variables["name"]
        if !name.isEmpty { self.block("BindVars", ["- Name: \(name)"]) }
        self.row("Selector", rule["Selector"])
        if meta { self.meta(rule) }
    }
}
