/// Evaluates addresses in the form `{{ … }}`. This is the template language of hashicorp/go-sockaddr, which Consul's
/// configuration supports: Go's templates with sources of interfaces and their filters, as in `{{ GetPrivateInterfaces |
/// include "name" "^eth" | attr "address" }}`.
public struct SocketTemplates {
    public struct Failure: Error {
        public var text: String
    }

    typealias Interface = AgentConfiguration.Machine.Interface

    enum Value: Equatable {
        case interfaces([Interface])
        case interface(Interface)
        case text(String)
        case number(Int)
        case truth(Bool)
    }

    let interfaces: [Interface]
    /// The innermost is the last. `.` is one of them.
    private var variables: [(name: String, value: Value)]
    private var steps: Int = 0

    public init(interfaces: [AgentConfiguration.Machine.Interface]) {
        self.interfaces = interfaces
        self.variables = [("$", .interfaces(interfaces)), (".", .interfaces(interfaces))]
    }

    public static func isTemplate(_ text: String) -> Bool { text.contains("{{") }

    /// Returns the text with every template replaced by its result.
    public func expanded(_ text: String) throws(Failure) -> String {
        var run: SocketTemplates = self
        return try run.output(try GoTemplate.parse(text))
    }

    private mutating func output(_ nodes: [GoTemplate.Node]) throws(Failure) -> String {
        var result: String = ""
        for node in nodes {
            self.steps += 1
            if self.steps > 1_000_000 { throw Failure(text: "the template takes too many steps") }
            switch node {
            case .text(let text): result += text
            case .output(let pipeline):
                let value: Value = try self.value(pipeline)
                if pipeline.variables.isEmpty { result += try value.text } else { try self.set(pipeline, to: [value]) }
            case .block(let kind, let head, let body, let otherwise):
                result += try self.block(kind, head, body, otherwise)
            }
        }
        return result
    }

    private mutating func block(
        _ kind: String, _ head: GoTemplate.Pipeline, _ body: [GoTemplate.Node], _ otherwise: [GoTemplate.Node]
    ) throws(Failure) -> String {
        let (value, outer): (Value, Int) = (try self.value(head), self.variables.count)
        defer { self.variables.removeSubrange(outer...) }
        if kind != "range" { try self.set(head, to: [value]) }
        guard value.isTrue else { return try self.output(otherwise) }
        if kind == "with" { self.variables.append((".", value)) }
        if kind != "range" { return try self.output(body) }
        var result: String = ""
        for (place, interface) in try value.list(for: kind).enumerated() {
            self.variables.removeSubrange(outer...)
            self.variables.append((".", .interface(interface)))
            try self.set(head, to: [.number(place), .interface(interface)])
            result += try self.output(body)
        }
        return result
    }

    /// The last variable gets the last value.
    private mutating func set(_ pipeline: GoTemplate.Pipeline, to values: [Value]) throws(Failure) {
        for (name, value) in zip(pipeline.variables.reversed(), values.reversed()) {
            if pipeline.declares {
                self.variables.append((name, value))
            } else {
                self.variables[try self.place(of: name)].value = value
            }
        }
    }

    private func place(of name: String) throws(Failure) -> Int {
        guard let place = self.variables.lastIndex(where: { $0.name == name }) else {
            throw Failure(text: "\(name) is not defined")
        }
        return place
    }

    private func value(_ pipeline: GoTemplate.Pipeline) throws(Failure) -> Value {
        var piped: [Value] = []
        for terms in pipeline.commands {
            guard case .name(let name) = terms[0] else {
                guard terms.count == 1, piped.isEmpty else { throw Failure(text: "only a function can have arguments") }
                piped = [try self.value(terms[0])]
                continue
            }
            var arguments: [Value] = []
            for term in terms.dropFirst() {
                // `or` and `and` stop at the value that decides.
                if name == "or" || name == "and", arguments.last?.isTrue == (name == "or") { break }
                arguments.append(try self.value(term))
            }
            let (all, isPiped): ([Value], Bool) = (arguments + piped, !piped.isEmpty)
            var result: Value? = try Self.builtIn(name, all)
            if result == nil { result = try self.source(name, all) }
            if result == nil { result = try Self.filtered(name, all) }
            guard let result else {
                throw Failure(text: "\(name) is not a known \(isPiped ? "filter" : "function for addresses")")
            }
            piped = [result]
        }
        return piped[0]
    }

    private func value(_ term: GoTemplate.Term) throws(Failure) -> Value {
        switch term {
        case .text(let text): .text(text)
        case .number(let number): .number(number)
        case .name: try self.value(GoTemplate.Pipeline(commands: [[term]]))
        case .variable(let name, let fields): try self.variables[try self.place(of: name)].value.at(fields)
        case .group(let pipeline, let fields): try self.value(pipeline).at(fields)
        }
    }

    /// The functions of every template of Go. Nil for another name.
    private static func builtIn(_ name: String, _ arguments: [Value]) throws(Failure) -> Value? {
        let texts = { () throws(Failure) -> [String] in try arguments.map { value throws(Failure) in try value.text } }
        switch (name, arguments.first, arguments.last) {
        case ("true", _, _), ("false", _, _): return .truth(name == "true")
        case ("or", _, let last?), ("and", _, let last?): return arguments.first { $0.isTrue == (name == "or") } ?? last
        case ("not", let only?, _): return .truth(!only.isTrue)
        case ("eq", let first?, _), ("ne", let first?, _):
            return .truth(arguments.dropFirst().contains(first) == (name == "eq"))
        case ("lt", .number(let left)?, .number(let right)?): return .truth(left < right)
        case ("le", .number(let left)?, .number(let right)?): return .truth(left <= right)
        case ("gt", .number(let left)?, .number(let right)?): return .truth(left > right)
        case ("ge", .number(let left)?, .number(let right)?): return .truth(left >= right)
        case ("len", .text(let text)?, _): return .number(text.utf8.count)
        case ("len", .interfaces(let list)?, _): return .number(list.count)
        case ("index", .interfaces(let list)?, .number(let place)?):
            guard list.indices.contains(place) else {
                throw Failure(text: "index \(place): the list has \(list.count) interfaces")
            }
            return .interface(list[place])
        case ("print", _, _): return .text(try texts().joined())
        case ("println", _, _): return .text(try texts().joined(separator: " ") + "\n")
        case ("printf", .text(let format)?, _):
            var values: ArraySlice<String> = try texts().dropFirst()
            let parts: [Substring] = format.split(separator: "%", omittingEmptySubsequences: false)
            guard parts.count == values.count + 1, parts.dropFirst().allSatisfy({ ["s", "v", "d"].contains($0.first) })
            else {
                throw Failure(text: "printf needs one %s, %v or %d for each value")
            }
            return .text(parts[0] + parts.dropFirst().map { values.removeFirst() + $0.dropFirst() }.joined())
        default: return nil
        }
    }
}

extension SocketTemplates.Value {
    var isTrue: Bool { ![.interfaces([]), .text(""), .number(0), .truth(false)].contains(self) }

    var text: String {
        get throws(SocketTemplates.Failure) {
            switch self {
            case .text(let text): return text
            case .number(let number): return "\(number)"
            case .truth(let truth): return "\(truth)"
            case .interfaces, .interface:
                throw SocketTemplates.Failure(text: "the result is interfaces, not an address; add | attr \"address\"")
            }
        }
    }

    func list(for function: String) throws(SocketTemplates.Failure) -> [SocketTemplates.Interface] {
        switch self {
        case .interfaces(let list): return list
        case .interface(let one): return [one]
        case .text, .number, .truth:
            throw SocketTemplates.Failure(text: "\(function) needs interfaces, not text, before the |")
        }
    }

    fileprivate func at(_ fields: [String]) throws(SocketTemplates.Failure) -> Self {
        if fields.isEmpty { return self }
        let attributes: [String: String] = ["Name": "name", "Flags": "flags", "SockAddr": "string", "Type": "type"]
        let path: String = fields.filter { $0 != "Interface" }.joined(separator: ".")
        guard case .interface(let interface) = self, let attribute = attributes[path] else {
            throw SocketTemplates.Failure(text: ".\(path) is not a known field; use attr")
        }
        return .text(try interface.attribute(attribute))
    }
}
