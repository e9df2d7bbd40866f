/// Envoy's format strings (see its documentation on access logging): text with commands such as `%REQ(:PATH)%`. `%%`
/// means a percent sign.
///
/// If Envoy can't read one command, it rejects the whole listener or route and every later change to it, including
/// access rules. So only commands that every supported version of Envoy accepts are allowed.
enum FormatString {
    /// The first problem; nil when every Envoy accepts the text.
    /// - Parameter readsEnvironment: true only for texts that need `mesh:write`. A proxy's variables may hold its token, and the
    ///   routes of a service run in the proxies of its callers.
    static func problem(in text: String, readsEnvironment: Bool = false) -> String? {
        var rest = text[...]
        while let start = rest.firstIndex(of: "%") {
            rest = rest[rest.index(after: start)...]
            if rest.first == "%" {
                rest.removeFirst()
                continue
            }
            guard let command = Command(&rest) else {
                return "a '%' begins a command, such as %PROTOCOL%, and is written as '%%' where it stands for itself"
            }
            if let problem = command.problem { return problem }
            if command.name == "ENVIRONMENT", !readsEnvironment {
                return "%ENVIRONMENT% works only in AccessLogs, because a proxy's variables may hold secrets"
            }
        }
        return nil
    }

    /// `%NAME%` or `%NAME(argument)%`. For some also `%NAME(argument):12%`, which means the first 12 bytes.
    private struct Command {
        var name: Substring
        var argument: Substring?
        var hasLength = false

        /// Removes the command from `text`, which begins after the first percent sign.
        init?(_ text: inout Substring) {
            self.name = text.prefix { $0.isASCII && ($0.isUppercase || $0.isNumber || $0 == "_") }
            text = text[self.name.endIndex...]
            if text.first == "(" {
                guard let end = text.firstIndex(of: ")") else { return nil }
                self.argument = text[text.index(after: text.startIndex)..<end]
                text = text[text.index(after: end)...]
            }
            if text.first == ":" {
                text.removeFirst()
                let length = text.prefix { $0.isASCII && $0.isNumber }
                if length.isEmpty || length.utf8.count > 6 { return nil }
                text = text[length.endIndex...]
                self.hasLength = true
            }
            guard !self.name.isEmpty, text.first == "%" else { return nil }
            text.removeFirst()
        }

        var problem: String? {
            guard let syntax = FormatCommand.all[String(self.name)] else {
                return "%\(self.name)% is no command that every Envoy knows"
            }
            if self.hasLength, !syntax.takesLength { return "%\(self.name)% can't be cut to a length" }
            let isAccepted: Bool =
                self.argument.map { !$0.contains(where: \.isNewline) && syntax.accepts($0) } ?? syntax.standsAlone
            return isAccepted ? nil : "%\(self.name)% \(syntax.demand)"
        }
    }
}
