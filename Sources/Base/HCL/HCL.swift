// Parses HCL 1 and JSON, the two formats of Consul's configuration files, into the same tree of values.
//
// "HCL" means the language of hashicorp/hcl v1, as its readme and specification describe it: keys with values, blocks
// with labels, lists, text with escapes, heredocs, numbers and comments. The parser does not interpret values.
// Durations, sizes and addresses stay text.

/// Parses configuration documents.
public enum HCLDocument {
    public enum Syntax: Sendable, CaseIterable {
        case hcl
        case json
    }

    /// The limits for a document. A document that exceeds one is rejected, and the error contains the limit.
    public struct Limits: Sendable {
        public var bytes = 4 << 20
        /// The depth of nested objects, lists and labels.
        public var depth = 64
        /// True to refuse a document that sets the same field of an object twice. Otherwise the later one wins. Repeated
        /// blocks are a list in both cases, with this option also in JSON.
        public var refusesRepeats = false
        /// False to take a no-break space and its like as a part of a name without quotes.
        public var refusesOddSpaces: Bool = true
        public init() {}
    }

    /// The outermost object of the document.
    ///
    /// A document with the syntax HCL that begins with `{` is parsed as JSON, as in hashicorp/hcl.
    /// - Parameter file: the name of the document in error messages.
    public static func parse(
        _ bytes: [UInt8], syntax: Syntax, file: String, limits: Limits = Limits()
    ) throws(HCLError) -> HCLValue {
        guard bytes.count <= limits.bytes else {
            throw HCLError(
                file: file, position: .start, problem: "the file has \(bytes.count) bytes",
                expected: "at most \(limits.bytes)")
        }
        let cursor = Cursor(bytes, file: file)
        try cursor.demandUTF8()
        switch syntax {
        case .json:
            return try self.json(cursor, limits)
        case .hcl:
            var ahead = cursor
            ahead.skipBlanks()
            if ahead.current == UInt8(ascii: "{") { return try self.json(cursor, limits) }
            var parser = HCLParser(cursor, limits)
            return try parser.document()
        }
    }

    /// True when a JSON configuration file sets nothing, by Consul's rules: it is empty or contains `null`. A file that
    /// contains only blanks is an error.
    public static func isNothing(_ bytes: [UInt8]) -> Bool {
        let isBlank: (UInt8) -> Bool = { $0 == 0x20 || $0 == 0x09 || $0 == 0x0A || $0 == 0x0D }
        let text = bytes.drop(while: isBlank)
        return bytes.isEmpty || (text.starts(with: "null".utf8) && text.dropFirst(4).allSatisfy(isBlank))
    }

    private static func json(_ cursor: Cursor, _ limits: Limits) throws(HCLError) -> HCLValue {
        var document = JSONDocument(cursor, limits)
        return try document.read()
    }
}

/// Why a document is rejected: `file:line:column: problem, expected …`.
public struct HCLError: Error, Sendable, Equatable, CustomStringConvertible {
    public var file: String
    public var position: HCLPosition
    public var problem: String
    /// What would have been valid; "" when there is no useful hint.
    public var expected: String
    /// The name of the field that is set twice, if that is the problem.
    public var repeated: String?

    public init(file: String, position: HCLPosition, problem: String, expected: String = "") {
        self.file = file
        self.position = position
        self.problem = problem
        self.expected = expected
    }

    public var description: String {
        "\(self.file):\(self.position): \(self.problem)" + (self.expected.isEmpty ? "" : ", expected \(self.expected)")
    }
}

extension HCLError {
    /// A word from the input, for an error. A long one may be a token without quotes, so only its beginning is shown.
    public static func excerpt(_ word: String) -> String { word.utf8.count < 32 ? word : word.prefix(8) + "…" }
}
