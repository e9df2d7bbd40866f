import AccessPolicy
import FoundationEssentials
import Protocol
import Registry
import Testing
import Units

extension AccessRights {
    /// Each text is one policy.
    init(texts policies: [String], defaultPolicy: DefaultPolicy = .deny) throws {
        let parts = try policies.enumerated().map {
            Part(AccessSource(name: "p\($0.offset + 1)"), try AccessRules(parsing: $0.element))
        }
        self.init(parts, defaultPolicy: defaultPolicy)
    }
}

/// A registry that is filled with the commands of the log, like the real one.
struct Shelf {
    private(set) var registry = Registry()

    mutating func store(_ record: some AccessRecord) throws {
        let document = record.document
        var command = LogCommand()
        command.documentPut.kind = document.kind
        command.documentPut.name = document.name
        command.documentPut.alias = document.alias
        command.documentPut.body = .init(document.body)
        try self.apply(command)
    }

    mutating func delete(_ kind: String, _ name: String) throws {
        var command = LogCommand()
        command.documentDelete.kind = kind
        command.documentDelete.name = name
        try self.apply(command)
    }

    private mutating func apply(_ command: LogCommand) throws {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command = command
        let result = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1)).result
        if case .failure(let failure) = result.kind { Issue.record("refused: \(failure.text)") }
    }

    /// Stores a policy. The number determines its id.
    @discardableResult
    mutating func policy(_ number: Int, _ name: String, _ rules: String, in datacenters: [String] = []) throws -> String
    {
        var policy = StoredAccessPolicy()
        policy.id = Self.id(number)
        policy.name = name
        policy.rules = rules
        policy.datacenters = datacenters
        try policy.check(replacing: nil)
        try self.store(policy)
        return policy.id
    }

    static func id(_ number: Int) -> String {
        let digits = String(number)
        return "10000000-0000-4000-8000-" + String(repeating: "0", count: 12 - digits.count) + digits
    }
}
