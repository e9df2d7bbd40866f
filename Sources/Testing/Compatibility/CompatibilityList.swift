import Foundation

/// The file `docs/reference/compatibility.tsv`: Consul's features, whether Serai has them, and the differences. It is written by hand.
/// Tests compare its lines with the program's behaviour, and tables in the pages beside it are generated from it.
public struct CompatibilityList: Sendable {
    public enum Kind: String, Sendable {
        /// Methods and a path, for example `GET PUT /v1/kv/*`. A star stands for the rest of the path or for one part of it.
        case route
        case parameter
        /// The command without the program's name.
        case command
        /// A DNS name. `<…>` is a placeholder, and `[…]` is optional.
        case name
        case check
        case watch
    }

    public enum State: String, Sendable {
        case same
        case differs
        case missing = "not offered"
        /// Consul does not have this feature.
        case added
    }

    public struct Line: Sendable {
        public var kind: Kind
        public var name: String
        public var state: State
        /// The difference, the reason why the feature is missing, or its purpose. Empty when there is no difference.
        public var remark: String

        public var isOffered: Bool { self.state != .missing }
    }

    public struct Malformed: Error {
        /// Line numbers start at 1.
        public var number: Int
        public var reason: String
    }

    public var lines: [Line] = []

    /// The first line contains the names of the columns.
    public init(_ text: String) throws(Malformed) {
        var known: Set<String> = []
        for (number, line) in text.split(separator: "\n").enumerated().dropFirst() {
            let cells = line.split(separator: "\t", omittingEmptySubsequences: false).map(String.init)
            guard cells.count == 4, let kind = Kind(rawValue: cells[0]), let state = State(rawValue: cells[2]) else {
                throw Malformed(number: number + 1, reason: "a kind, a name, a state and a remark are wanted: \(line)")
            }
            if (state == .same) != cells[3].isEmpty {
                throw Malformed(number: number + 1, reason: "a remark is for what is not the same: \(line)")
            }
            if !known.insert("\(kind) \(cells[1])").inserted {
                throw Malformed(number: number + 1, reason: "stands there twice: \(line)")
            }
            self.lines.append(Line(kind: kind, name: cells[1], state: state, remark: cells[3]))
        }
    }

    /// Reads the list from the project's sources.
    public static func read() throws -> CompatibilityList {
        let path = self.documents.appendingPathComponent("compatibility.tsv")
        return try CompatibilityList(String(contentsOf: path, encoding: .utf8))
    }

    public static func read(_ kind: Kind) throws -> [Line] { try self.read().lines.filter { $0.kind == kind } }

    public static var documents: URL {
        URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent().appendingPathComponent("docs/reference")
    }
}
