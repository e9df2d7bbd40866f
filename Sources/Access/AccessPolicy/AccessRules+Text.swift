import Units

extension AccessRules {
    /// The rules in HCL. Parsing it gives the same rules, if each rule for intentions follows one for the service of the
    /// same name.
    public var text: String {
        var lines: [String] = []
        for (place, rule) in self.rules.enumerated() {
            let level = "\"\(rule.level.name)\""
            switch rule.match {
            case .single: lines.append("\(rule.resource.name) = \(level)")
            case .exactly(let name), .beginning(let name):
                if rule.resource == .intention {
                    // A block for the service is open, unless there is none.
                    guard place > 0, self.rules[place - 1].match == rule.match,
                        self.rules[place - 1].resource == .service
                    else { continue }
                    lines.insert("  intentions = \(level)", at: lines.count - 1)
                    continue
                }
                let suffix = if case .beginning = rule.match { "_prefix" } else { "" }
                lines += ["\(rule.resource.name)\(suffix) \(Self.quoted(name)) {", "  policy = \(level)", "}"]
            }
        }
        return lines.map { $0 + "\n" }.joined()
    }

    private static func quoted(_ name: ByteKey) -> String {
        var text = "\""
        for scalar in "\(name)".unicodeScalars {
            switch scalar {
            case "\"", "\\": text += "\\\(scalar)"
            // ${…} would be copied with the quotes inside of it.
            case "$", "\u{0}"..<" ":
                let digits = String(scalar.value, radix: 16)
                text += "\\u" + String(repeating: "0", count: 4 - digits.utf8.count) + digits
            default: text.unicodeScalars.append(scalar)
            }
        }
        return text + "\""
    }
}
