import FoundationEssentials
import HCL
import MeshPolicy
import Protocol
import Registry
import Testing
import Units

/// A registry that is filled with the commands of the log, like the real one.
struct Shelf {
    private(set) var registry = Registry()
    private(set) var touched: [Touch] = []

    @discardableResult
    mutating func apply(_ change: (inout LogCommand) -> Void) throws -> LogResult {
        var envelope = LogEnvelope()
        envelope.format = 1
        change(&envelope.command)
        let applied = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
        if case .failure(let failure) = applied.result.kind { Issue.record("refused: \(failure.text)") }
        self.touched = applied.touched
        return applied.result
    }

    /// Writes an entry from the user's JSON, in the form in which the HTTP API stores it.
    mutating func write(_ json: String) throws {
        let entry = try ConfigEntry(json)
        try self.apply { command in
            command.documentPut.kind = entry.kind.rawValue
            command.documentPut.name = entry.documentName
            command.documentPut.body = .init(entry.body)
        }
    }

    mutating func delete(_ kind: ConfigEntry.Kind, _ name: String) throws {
        try self.apply { command in
            command.documentDelete.kind = kind.rawValue
            command.documentDelete.name = ConfigEntry.documentName(name)
        }
    }

    /// Writes an intention for each source: `web` allows and `!web` denies.
    mutating func intentions(toward destination: String, _ sources: String...) throws {
        let list = sources.map { source in
            let isDenied = source.hasPrefix("!")
            return
                #"{"Name":"\#(isDenied ? String(source.dropFirst()) : source)","Action":"\#(isDenied ? "deny" : "allow")"}"#
        }
        try self.write(
            #"{"Kind":"service-intentions","Name":"\#(destination)","Sources":[\#(list.joined(separator: ","))]}"#)
    }

    func isTouched(_ watch: [WatchKey]) -> Bool {
        self.touched.contains { touch in watch.contains { $0.isTouched(by: touch) } }
    }
}

extension ConfigEntry {
    init(_ json: String) throws {
        try self.init(reading: HCLDocument.parse(Array(json.utf8), syntax: .json, file: "entry"))
    }

    init(hcl text: String) throws {
        try self.init(reading: HCLDocument.parse(Array(text.utf8), syntax: .hcl, file: "entry"))
    }

    var text: String { String(decoding: self.body, as: UTF8.self) }

    /// Returns the reason why an entry is refused, or "" if it is accepted.
    static func refusal(_ json: String) -> String {
        do {
            _ = try ConfigEntry(json)
            return ""
        } catch let error as ConfigEntryError {
            return error.text
        } catch {
            return "\(error)"
        }
    }
}
