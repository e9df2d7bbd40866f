import HCL

/// Rewrites the configuration of a moved agent for other directories. Comments and layout stay.
public struct ConfigurationCopy {
    private let movePaths: (String) -> String

    /// Everything below these keys is the user's text, also if it looks like a path.
    private static let textKeys: Set<String> = [
        "meta", "node_meta", "tags", "tag", "notes", "name", "id", "service_id", "serviceid", "check_id", "checkid",
        "alias_service", "destination_service_id", "header", "body", "response_headers", "key", "prefix",
    ]
    /// Only a server uses these.
    private static let managementKeys: Set<[String]> = [
        ["acl", "tokens", "initial_management"], ["acl", "tokens", "master"], ["acl_master_token"],
    ]

    /// The beginning of a name or a text value. The piece lasts until the next one.
    private struct Piece {
        var keys: [String] = []
        var value: String = ""
    }

    /// - Parameter movePaths: replaces all old paths in a text.
    public init(movePaths: @escaping (String) -> String) { self.movePaths = movePaths }

    /// Moves the paths in a file of HCL or JSON, and empties the initial management token.
    /// - Returns: with `isParsed` false, the paths have stayed, because they can't be told from the user's text.
    public func file(_ text: String) -> (text: String, isParsed: Bool) {
        if let copy = self.document(text) { return (copy, true) }
        // The parser takes only objects, but other JSON is valid, too.
        let opening: String = "{\"value\":"
        if let copy = self.document("\(opening)\(text)}") {
            return (String(copy.dropFirst(opening.count).dropLast()), true)
        }
        return (Self.withoutManagementToken(text), false)
    }

    /// Empties the quoted values that follow the names of the token.
    private static func withoutManagementToken(_ text: String) -> String {
        guard text.lowercased().firstRange(of: "acl") != nil else { return text }
        let signs: [String] = self.managementKeys.compactMap(\.last).flatMap { ["\($0)=", "\($0):"] }
        let parts: [Substring] = text.split(omittingEmptySubsequences: false) { $0 == "\"" }
        var copy: [Substring] = parts
        for place in parts.indices.dropFirst() where !parts[place - 1].isEmpty {
            let before: String = parts[max(0, place - 2)..<place].joined(separator: "")
            let compact: String = before.lowercased().filter { !$0.isWhitespace }
            if signs.contains(where: { compact.hasSuffix($0) }) { copy[place] = parts[place].drop { !$0.isNewline } }
        }
        return copy.joined(separator: "\"")
    }

    private func document(_ text: String) -> String? {
        guard let document = try? HCLDocument.parse(Array(text.utf8), syntax: .hcl, file: "") else { return nil }
        var pieces: [HCLPosition: Piece] = [:]
        Self.collect(document, at: [], into: &pieces)
        var result: String = ""
        var open: (piece: Piece, source: String) = (Piece(), "")
        // The parser does not count a byte order mark.
        var position: HCLPosition = .init(line: 1, column: text.unicodeScalars.first == "\u{FEFF}" ? 0 : 1)
        for scalar in text.unicodeScalars {
            if let next = pieces[position] {
                result += self.rewritten(open.source, of: open.piece)
                open = (next, "")
            }
            open.source.unicodeScalars.append(scalar)
            position.column += 1
            if scalar == "\n" { position = HCLPosition(line: position.line + 1, column: 1) }
        }
        return result + self.rewritten(open.source, of: open.piece)
    }

    /// Does the same for the arguments of `agent`. The running agent has parsed them.
    public func arguments(_ words: [String]) -> [String] {
        zip([""] + words, words).map { before, word in
            if ["-node-meta", "--node-meta"].contains(where: { before == $0 || word.hasPrefix("\($0)=") }) {
                return word
            }
            for flag in ["-hcl", "--hcl"] {
                if before == flag { return self.file(word).text }
                if word.hasPrefix("\(flag)=") {
                    return "\(flag)=" + self.file(String(word.dropFirst(flag.count + 1))).text
                }
            }
            return self.movePaths(word)
        }
    }

    private func rewritten(_ source: String, of piece: Piece) -> String {
        let quoted: String = "\"\(piece.value)\""
        if Self.managementKeys.contains(piece.keys), source.hasPrefix(quoted) {
            return "\"\"" + String(source.dropFirst(quoted.count))
        }
        return Self.textKeys.isDisjoint(with: piece.keys) ? self.movePaths(source) : source
    }

    private static func collect(_ value: HCLValue, at keys: [String], into pieces: inout [HCLPosition: Piece]) {
        switch value.content {
        case .text(let text): pieces[value.position] = Piece(keys: keys, value: text)
        case .list(let items): for item in items { self.collect(item, at: keys, into: &pieces) }
        case .object(let fields):
            for field in fields {
                pieces[field.position] = Piece(keys: keys)
                self.collect(field.value, at: keys + [field.name.lowercased()], into: &pieces)
            }
        case .null, .bool, .integer, .number: break
        }
    }
}
