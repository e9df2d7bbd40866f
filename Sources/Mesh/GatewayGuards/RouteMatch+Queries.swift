import MeshPolicy

// Envoy tests the first value of a query parameter, as it was sent. A service decodes names and values, and may take a later value.

extension RouteMatch {
    /// The requests whose query a service may read as one that this match takes, such as `?op=%64el` or `?op=a&op=del` for `op=del`.
    public var withQueryInAnySpelling: [RouteMatch] {
        self.parameters.indices.map { (doubted: Int) -> RouteMatch in
            var match: RouteMatch = self.takesAllPaths ? self : self.inAnySpelling
            match.parameters = []
            for (place, test) in self.parameters.enumerated() {
                let expression: Expression? = Expression { test.inAnySpelling(isDoubted: place == doubted, $0) }
                match.headers.append(Test(name: ":path", value: expression.map { .expression($0) } ?? .present))
            }
            return match
        }
    }
}

extension RouteMatch.Test {
    /// An expression for the request's target.
    /// - Parameter isDoubted: takes only the forms in which Envoy's own test of a regular expression does not tell.
    fileprivate func inAnySpelling(isDoubted: Bool, _ anyByte: String) -> String {
        let (name, skip, end): (String, String, String) = (
            Self.spelled(self.name[...]), "(?:\(anyByte)*[&;])?", "(?:[&;]\(anyByte)*)?"
        )
        let anyValue: String = "(?:[=&;]\(anyByte)*)?"
        let parameter: String
        if case .exact(let value) = self.value {
            parameter = "\(name)=\(Self.spelled(value[...]))\(end)"
        } else if self.value == .present || !isDoubted {
            parameter = name + anyValue
        } else {
            let escapedNames: [String] = self.name.indices.map { (place: String.Index) -> String in
                Self.spelled(self.name[..<place]) + Self.escaped(self.name[place])
                    + Self.spelled(self.name[place...].dropFirst())
            }
            // Envoy sees no parameter after a semicolon.
            let later: String = "(?:\(name)(?:[=&;]\(anyByte)*)?&|\(anyByte)*;)\(name)"
            parameter =
                "(?:(?:\((escapedNames + [later]).joined(separator: "|")))\(anyValue)|\(name)=[^&]*[%+;]\(anyByte)*)"
        }
        return "[^?]*\\?\(skip)\(parameter)"
    }

    private static func spelled(_ text: Substring) -> String {
        text.map { "(?:\(quotedExpression(String($0)))|\(Self.escaped($0)))" }.joined()
    }

    private static func escaped(_ character: Character) -> String {
        let bytes: String = character.utf8.map { ($0 < 16 ? "%0" : "%") + String($0, radix: 16) }.joined()
        return "(?i:\(bytes)\(character == " " ? #"|\+"# : ""))"
    }
}
