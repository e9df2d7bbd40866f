import FoundationEssentials
import PreparedQueries
import Protocol
import Registry
import Testing
import Units

/// A registry that is filled with the commands of the log, like the real one.
struct Shelf {
    private(set) var registry = Registry()

    @discardableResult
    mutating func apply(_ change: (inout LogCommand) -> Void) throws -> LogResult {
        var envelope = LogEnvelope()
        envelope.format = 1
        change(&envelope.command)
        let result = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1)).result
        if case .failure(let failure) = result.kind { Issue.record("refused: \(failure.text)") }
        return result
    }

    /// Registers an instance with one check on its own node.
    mutating func instance(
        of service: String, on node: String, _ status: String = "passing", tags: [String] = [],
        nodeMeta: [String: String] = [:], meta: [String: String] = [:], _ change: (inout LogService) -> Void = { _ in }
    ) throws {
        try self.apply { command in
            command.register.node.name = node
            command.register.node.address = "10.0.0.1"
            command.register.node.meta = nodeMeta
            command.register.service.id = service
            command.register.service.name = service
            command.register.service.tags = tags
            command.register.service.meta = meta
            change(&command.register.service)
            var check = LogCheck()
            check.node = node
            check.id = "check"
            check.name = "check"
            check.status = status
            check.serviceID = service
            command.register.checks = [check]
        }
    }

    /// Writes a query like the HTTP API does. The number determines its id.
    mutating func query(_ number: Int, _ change: (inout PreparedQuery) -> Void) throws {
        let query = Self.made(number, change)
        try self.apply { command in
            command.documentPut.kind = PreparedQuery.kind
            command.documentPut.name = query.id
            command.documentPut.alias = query.alias
            command.documentPut.session = query.session
            command.documentPut.body = .init(query.body)
        }
    }

    static func made(_ number: Int, _ change: (inout PreparedQuery) -> Void) -> PreparedQuery {
        var query = PreparedQuery()
        query.id = Self.id(number)
        query.service.name = "web"
        change(&query)
        return query
    }

    static func id(_ number: Int) -> String { "00000000-0000-4000-8000-00000000000\(number)" }

    /// Returns the nodes whose instances a query finds.
    func nodes(_ change: (inout PreparedQuery.Service) -> Void) -> [String] {
        var service = PreparedQuery.Service()
        service.name = "web"
        change(&service)
        return self.registry.instances(for: service).map(\.node.name)
    }
}
