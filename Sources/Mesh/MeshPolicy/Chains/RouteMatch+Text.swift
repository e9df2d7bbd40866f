extension RouteMatch {
    /// For people.
    public var text: String {
        var parts: [String] = []
        let ending = self.ignoresCase ? " in any case" : ""
        switch self.path {
        case .exact(let path): parts.append("path \(path)\(ending)")
        case .prefix(let path): parts.append("path begins with \(path)\(ending)")
        case .regex(let expression): parts.append("path matches \(expression)")
        case nil: break
        }
        if !self.methods.isEmpty { parts.append("method \(self.methods.joined(separator: " or "))") }
        parts += self.headers.map { "header \($0.text)" } + self.parameters.map { "parameter \($0.text)" }
        return parts.isEmpty ? "every request" : parts.joined(separator: ", ")
    }
}

extension RouteMatch.Test {
    fileprivate var text: String {
        let not = self.isInverted ? "not " : ""
        return switch self.value {
        case .present: "\(self.name) is \(not)there"
        case .exact(let text): "\(self.name) is \(not)\(text)"
        case .prefix(let text): "\(self.name) begins \(not)with \(text)"
        case .suffix(let text): "\(self.name) ends \(not)with \(text)"
        case .regex(let expression): "\(self.name) \(self.isInverted ? "does not match" : "matches") \(expression)"
        case .expression(let expression):
            "\(self.name) \(self.isInverted ? "does not match" : "matches") \(expression.text)"
        }
    }
}
