/// The syntax of Go's `text/template`, without the definition of further templates.
struct GoTemplate {
    typealias Failure = SocketTemplates.Failure

    indirect enum Term {
        case text(String)
        case number(Int)
        /// A function, or `true` or `false`.
        case name(String)
        /// `.` or `$x`, and the fields after it.
        case variable(String, fields: [String])
        case group(Pipeline, fields: [String])
    }

    struct Pipeline {
        /// The variables that get the result.
        var variables: [String] = []
        /// False for `=`, which changes a variable of an outer block.
        var declares: Bool = true
        /// Each command gets the result of the one before as its last argument.
        var commands: [[Term]] = []
    }

    enum Node {
        case text(String)
        case output(Pipeline)
        /// `if`, `with` or `range`.
        case block(String, Pipeline, body: [Node], otherwise: [Node])
    }

    private enum Token: Equatable {
        case text(String)
        case quoted(String)
        case word(String)
        /// The end of an action.
        case close
    }

    private var tokens: ArraySlice<Token> = []
    private var depth: Int = 0

    static func parse(_ text: String) throws(Failure) -> [Node] {
        var parser: GoTemplate = .init()
        try parser.scan(text)
        let nodes: [Node] = try parser.nodes()
        guard parser.tokens.isEmpty else { throw Failure(text: "else or end without if, with or range in \(text)") }
        return nodes
    }

    // MARK: Tokens

    private mutating func scan(_ whole: String) throws(Failure) {
        var rest: Substring = whole[...]
        while let open = rest.firstRange(of: "{{") {
            var text: Substring = rest[..<open.lowerBound]
            rest = rest[open.upperBound...]
            // `{{- ` and ` -}}` remove the spaces around an action.
            if rest.first == "-", rest.dropFirst().first?.isWhitespace == true {
                rest.removeFirst()
                while text.last?.isWhitespace == true { text.removeLast() }
            }
            self.tokens.append(.text(String(text)))
            try self.scanAction(&rest, of: whole)
        }
        self.tokens.append(.text(String(rest)))
    }

    private mutating func scanAction(_ rest: inout Substring, of whole: String) throws(Failure) {
        var isComment: Bool = false
        while true {
            rest = rest.drop(while: \.isWhitespace)
            guard let first = rest.first else { throw Failure(text: "{{ without }} in \(whole)") }
            if rest.hasPrefix("}}") || rest.hasPrefix("-}}") {
                rest = first == "-" ? rest.dropFirst(3).drop(while: \.isWhitespace) : rest.dropFirst(2)
                if !isComment { self.tokens.append(.close) }
                return
            } else if rest.hasPrefix("/*"), let end = rest.firstRange(of: "*/") {
                (rest, isComment) = (rest[end.upperBound...], true)
            } else if first == "\"" || first == "`" {
                self.tokens.append(.quoted(try Self.quoted(&rest, of: whole)))
            } else {
                var word: Substring = rest.prefix { !$0.isWhitespace && !"|(),:=\"`}".contains($0) }
                // The fields of a group follow its parenthesis directly.
                if rest.hasPrefix(").") {
                    word = rest.prefix(1 + rest.dropFirst().prefix { $0 == "." || $0.isLetter }.count)
                }
                if word.isEmpty { word = rest.prefix(rest.hasPrefix(":=") ? 2 : 1) }
                self.tokens.append(.word(String(word)))
                rest = rest[word.endIndex...]
            }
        }
    }

    /// Go refuses an unknown escape. Here `"\."` keeps its backslash, which a pattern needs.
    private static func quoted(_ rest: inout Substring, of whole: String) throws(Failure) -> String {
        let escapes: [Character: String] = ["\\": "\\", "\"": "\"", "n": "\n", "t": "\t"]
        let mark: Character = rest.removeFirst()
        var text: String = ""
        while let character = rest.popFirst() {
            if character == mark { return text }
            if character == "\\", mark == "\"", let meant = rest.first.flatMap({ escapes[$0] }) {
                text += meant
                rest.removeFirst()
            } else {
                text.append(character)
            }
        }
        throw Failure(text: "a quote without an end in \(whole)")
    }

    // MARK: Nodes

    private mutating func accept(_ token: Token) -> Bool {
        if self.tokens.first != token { return false }
        self.tokens.removeFirst()
        return true
    }

    private mutating func descend() throws(Failure) {
        self.depth += 1
        if self.depth > 32 { throw Failure(text: "the template is nested too deeply") }
    }

    /// Stops before `else` or `end`.
    private mutating func nodes() throws(Failure) -> [Node] {
        var nodes: [Node] = []
        while let token = self.tokens.first, token != .word("else"), token != .word("end") {
            if case .text(let text) = token {
                self.tokens.removeFirst()
                nodes.append(.text(text))
            } else if let block = try self.block() {
                nodes.append(block)
            } else {
                nodes.append(.output(try self.action()))
            }
        }
        return nodes
    }

    private mutating func block() throws(Failure) -> Node? {
        guard let kind = ["if", "with", "range"].first(where: { self.accept(.word($0)) }) else { return nil }
        try self.descend()
        defer { self.depth -= 1 }
        let (head, body): (Pipeline, [Node]) = (try self.action(), try self.nodes())
        var otherwise: [Node] = []
        if self.accept(.word("else")) {
            // `else if` shares its `end` with this block.
            if let next = try self.block() { return .block(kind, head, body: body, otherwise: [next]) }
            if self.accept(.close) { otherwise = try self.nodes() }
        }
        guard self.accept(.word("end")), self.accept(.close) else { throw Failure(text: "\(kind) without {{ end }}") }
        return .block(kind, head, body: body, otherwise: otherwise)
    }

    private mutating func action() throws(Failure) -> Pipeline {
        if self.tokens.first == .close { throw Failure(text: "an empty template") }
        let pipeline: Pipeline = try self.pipeline()
        guard self.accept(.close) else { throw Failure(text: "a ) without a (") }
        return pipeline
    }

    private mutating func pipeline() throws(Failure) -> Pipeline {
        var pipeline: Pipeline = .init()
        let words: [String] = self.tokens.prefix(4).map { if case .word(let word) = $0 { word } else { "" } }
        if let place = words.firstIndex(where: { $0 == ":=" || $0 == "=" }), words[0].hasPrefix("$"),
            place == 1 || words[1] == ","
        {
            (pipeline.variables, pipeline.declares) = (words[..<place].filter { $0 != "," }, words[place] == ":=")
            self.tokens.removeFirst(place + 1)
        }
        repeat {
            var terms: [Term] = []
            while let term = try self.term() { terms.append(term) }
            if terms.isEmpty { throw Failure(text: "nothing before or after a |") }
            pipeline.commands.append(terms)
        } while self.accept(.word("|"))
        return pipeline
    }

    /// Nil at the end of a command.
    private mutating func term() throws(Failure) -> Term? {
        if case .quoted(let text)? = self.tokens.first {
            self.tokens.removeFirst()
            return .text(text)
        }
        guard case .word(let word)? = self.tokens.first, word != "|", !word.hasPrefix(")") else { return nil }
        self.tokens.removeFirst()
        if let number = Int(word) { return .number(number) }
        let parts: [String] = word.split(separator: ".").map(String.init)
        if word.hasPrefix(".") { return .variable(".", fields: parts) }
        if word.hasPrefix("$") { return .variable(parts[0], fields: Array(parts.dropFirst())) }
        guard word == "(" else { return .name(word) }
        try self.descend()
        defer { self.depth -= 1 }
        let inner: Pipeline = try self.pipeline()
        guard case .word(let end)? = self.tokens.popFirst(), end.hasPrefix(")") else {
            throw Failure(text: "a ( without a )")
        }
        return .group(inner, fields: end.split(separator: ".").dropFirst().map(String.init))
    }
}
