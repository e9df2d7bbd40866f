import Protocol
import Units

extension Registry {
    /// Why the leader must not put this command into the log; nil when it may. The leader sees only what is applied,
    /// so writes in flight can pass together. `demandFewCopies` stops those.
    public func refusal(of command: LogCommand) -> String? {
        switch command.kind {
        case .register, .txn, .batch, .sessionCreate:
            var copies = CheckCopies(in: self)
            copies.add(command.kind)
            return copies.isTooMany ? CheckCopies.refusal : nil
        case .kvPut, .kvDelete, .sessionDestroy, .deregister, .stateHash, .restoreBegin, .restoreChunk, .restoreCommit,
            .setFeatureLevel, .revokeNode, .documentPut, .documentDelete, .copy, nil:
            return nil
        }
    }

    /// Enforces the limit of `refusal(of:)` while a command is applied. Older servers don't have it, so it needs
    /// `boundedLevel`. The commands of a batch share the limit, and each one is refused alone.
    func demandFewCopies(_ kind: LogCommand.OneOf_Kind, _ context: inout ApplyContext) throws(CommandFailure) {
        guard self.featureLevel >= Self.boundedLevel else { return }
        let room = CheckCopies.largest - context.copiedBytes
        guard room >= 0 else { throw .invalid(CheckCopies.refusal) }
        var copies = CheckCopies(in: self)
        copies.add(kind)
        // Counting takes time, also for a command that is refused.
        context.copiedBytes += copies.countedChecks
        guard !copies.isTooMany, copies.bytes <= room else { throw .invalid(CheckCopies.refusal) }
        context.copiedBytes += copies.bytes
    }
}

/// Counts the bytes that a command copies. The row of each check contains the name of its node, and the name and the tags
/// of its service. A command has these only once, or not at all: 1 MiB of tags and 30,000 checks make 30 GB of rows.
///
/// The numbers and the text are part of the state from `boundedLevel` on. A change needs a new feature level.
public struct CheckCopies {
    public static let largest = 16 << 20
    /// A new check of a service with more bytes than this counts together with the other checks of that service. So many
    /// small writes can't do what a single one may not.
    public static let usualService = 1024
    public static let refusal =
        "too many checks for names and tags of this size: each check keeps a copy of them, and the copies may have "
        + "\(Self.largest) bytes. Use fewer checks, or shorter tags and names"
    /// Each row costs time, however short it is.
    public static let row = 64

    /// The bytes that each check of a service copies from it.
    public static func size(name: String, tags: [String]) -> Int {
        tags.reduce(name.utf8.count) { $0 + 16 + $1.utf8.count }
    }

    /// A service as the command has left it so far.
    private struct Service {
        var name: String
        var tags: [String]
        var size: Int
        /// The checks that the command has written.
        var written = 0
        /// The checks that it had before. Nil until they are counted.
        var stored: Int?

        init(name: String, tags: [String]) {
            (self.name, self.tags, self.size) = (name, tags, CheckCopies.size(name: name, tags: tags))
        }
    }

    private let registry: Registry
    private var services: [ByteKey: Service] = [:]
    /// What the command copies.
    fileprivate var bytes = 0
    /// What the other checks of large services have copied before.
    private var earlierBytes = 0
    /// The stored checks that were counted to find this out.
    fileprivate var countedChecks = 0

    fileprivate init(in registry: Registry) { self.registry = registry }

    fileprivate var isTooMany: Bool { self.bytes + self.earlierBytes > Self.largest }

    fileprivate mutating func add(_ kind: LogCommand.OneOf_Kind?) {
        switch kind {
        case .register(let register):
            if register.hasService { self.add(register.service, on: register.node.name) }
            for check in register.checks where !self.isTooMany { self.add(check, on: register.node.name) }
        case .txn(let txn):
            for operation in txn.ops where !self.isTooMany {
                if case .service(let row) = operation.kind, row.verb == .rowSet || row.verb == .rowCas {
                    self.add(row.service, on: row.node)
                } else if case .check(let row) = operation.kind, row.verb == .rowSet || row.verb == .rowCas {
                    self.add(row.check, on: row.check.node)
                }
            }
        case .batch(let batch): for command in batch.commands where !self.isTooMany { self.add(command.kind) }
        case .sessionCreate(let create):
            self.bytes += (create.nodeChecks.count + create.serviceChecks.count) * (Self.row + create.node.utf8.count)
        default: break
        }
    }

    /// A new name or new tags go into all checks of the service.
    private mutating func add(_ written: LogService, on node: String) {
        let id = written.id.isEmpty ? written.name : written.id
        let key = onNodeKey(node, id)
        var service = Service(name: written.name, tags: written.tags)
        if let before = self.service(key) {
            if before.name == service.name, before.tags == service.tags { return }
            let stored = before.stored ?? self.countChecks(of: id, on: node)
            (service.written, service.stored) = (before.written, stored)
            self.bytes += (stored + before.written) * (Self.row + node.utf8.count + service.size)
        }
        self.services[key] = service
    }

    private mutating func add(_ check: LogCheck, on node: String) {
        self.bytes += Self.row + node.utf8.count
        if check.serviceID.isEmpty { return }
        let key = onNodeKey(node, check.serviceID)
        guard var service = self.service(key) else { return }
        self.bytes += service.size
        service.written += 1
        // A check that the service has already must always be able to report its status.
        if service.size > Self.usualService, service.stored == nil, self.isNew(check, on: node) {
            let stored = self.countChecks(of: check.serviceID, on: node)
            service.stored = stored
            self.earlierBytes += stored * service.size
        }
        self.services[key] = service
    }

    private mutating func countChecks(of service: String, on node: String) -> Int {
        let count = self.registry.serviceChecks(service, on: node).count
        self.countedChecks += count
        return count
    }

    private func isNew(_ check: LogCheck, on node: String) -> Bool {
        let stored = self.registry.checks.get(checkKey(node, check.id.isEmpty ? check.name : check.id))
        return !sameFolded(stored?.serviceID ?? "", check.serviceID)
    }

    private func service(_ key: ByteKey) -> Service? {
        self.services[key] ?? self.registry.services.get(key).map { Service(name: $0.name, tags: $0.tags) }
    }
}
