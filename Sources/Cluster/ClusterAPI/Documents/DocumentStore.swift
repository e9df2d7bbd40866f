import AccessPolicy
import FoundationEssentials
import Protocol
import Registry
import Units

/// Reads and writes documents. These are the data that the cluster stores by kind and name, apart from the catalog and
/// the keys, such as config entries, prepared queries and settings.
///
/// All documents are written here. Each write first makes sure that the cluster has the base level.
public struct DocumentStore: Sendable {
    /// The result of a write.
    public enum Outcome: Sendable, Equatable {
        case done
        /// The document has changed since it was read. Nothing was written.
        case outdated
        /// The state machine refused the write, for example because another document has the same alias.
        case refused(LogFailure)
    }

    private let cluster: any ServerAPI
    private let identity: String
    private var number: RequestNumber?
    private let readTimeout: Nanoseconds
    private let writeTimeout: Nanoseconds
    private let now: @Sendable () -> Instant
    private static let mostAttempts = 16
    /// Called after each write with its command and result.
    public var onWritten: (@Sendable (LogCommand, LogResult) -> Void)?
    /// Set if the stored document decides which right a write needs.
    public var author: WriteAuthor?
    /// These are applied in the same log entry as a `put`, if its compare-and-set succeeds. They may change shared documents.
    public var alongside: [LogCommand] = []

    /// - Parameters:
    ///   - identity: who writes, for the log; nil: this node.
    ///   - number: of the request that is answered here, so that a repeated request is applied once. It belongs to one write:
    ///     the next one needs another store.
    ///   - readTimeout: for each read of the state.
    ///   - writeTimeout: for each write.
    public init(
        _ cluster: any ServerAPI, by identity: String? = nil, number: RequestNumber? = nil,
        readTimeout: Nanoseconds = .seconds(10), writeTimeout: Nanoseconds = .seconds(10),
        now: @escaping @Sendable () -> Instant = { SystemClock.now() }
    ) {
        self.cluster = cluster
        self.identity = identity ?? cluster.identity.nodeName
        self.number = number
        self.readTimeout = readTimeout
        self.writeTimeout = writeTimeout
        self.now = now
    }

    // MARK: - Reading

    /// The newest version. It includes every write that was confirmed before.
    public func read(_ kind: String, _ name: String) async throws(ClusterError) -> Document? {
        try await self.registry().document(kind, namedExactly: name).value
    }

    private func registry() async throws(ClusterError) -> Registry {
        try await self.cluster.view(.default, timeout: self.readTimeout).registry
    }

    // MARK: - Writing

    /// - Parameters:
    ///   - index: the document must have this modify index, or not exist if this is 0; nil: write in any case.
    ///   - newestKept: how many documents of this kind stay, the latest changed; 0: all.
    public func put(
        _ document: Document, ifModifiedAt index: UInt64? = nil, newestKept: UInt32 = 0
    ) async throws(ClusterError) -> Outcome {
        if let text = Document.refusal(ofSize: document.body.count) {
            var failure = LogFailure()
            (failure.kind, failure.text) = (.failureInvalid, text)
            return .refused(failure)
        }
        var command = Self.putting(document)
        command.documentPut.onlyIfUnchanged = index != nil
        command.documentPut.casIndex = index ?? 0
        command.documentPut.newestKept = newestKept
        if self.alongside.isEmpty { return try await self.write(command) }
        var before: Document = document
        before.modifyIndex = index ?? 0
        return try await self.write(Self.sharing([command] + self.alongside, ifUnchanged: index == nil ? [] : [before]))
    }

    /// One command that may change the shared documents of a secondary datacenter.
    public static func sharing(_ commands: [LogCommand], ifUnchanged documents: [Document] = []) -> LogCommand {
        var command = LogCommand()
        (command.copy.commands, command.copy.isShared) = (commands, true)
        command.copy.conditions = documents.map { document in
            var condition = LogUnchanged()
            (condition.kind, condition.name, condition.index) = (document.kind, document.name, document.modifyIndex)
            return condition
        }
        return command
    }

    /// Writes several documents with one log entry. Documents that the state machine refuses are left out.
    /// - Parameter newestKept: as for `put`, for the kind of the last document.
    public func putAll(_ documents: [Document], newestKept: UInt32 = 0) async throws(ClusterError) {
        var command = LogCommand()
        command.batch.commands = documents.map { Self.putting($0) }
        if !documents.isEmpty { command.batch.commands[documents.count - 1].documentPut.newestKept = newestKept }
        _ = try await self.write(command)
    }

    /// - Parameter index: the document must have this modify index; nil: delete it in any case, which is `done` even if there is
    ///   no such document.
    public func delete(
        _ kind: String, _ name: String, ifModifiedAt index: UInt64? = nil
    ) async throws(ClusterError) -> Outcome {
        var command = Self.deleting(kind, name)
        command.documentDelete.onlyIfUnchanged = index != nil
        command.documentDelete.casIndex = index ?? 0
        guard kind == AccessToken.kind, self.cluster.currentView?.reading({ $0.hasLinksDocument }) != false else {
            return try await self.write(command)
        }
        let state: Registry = try await self.registry()
        // Only the copy may delete the global tokens of a secondary.
        guard var token = state.document(kind, namedExactly: name).value, state.primaryDatacenter == nil else {
            return try await self.write(command)
        }
        let rows: [LogCommand] = RevocationTable.commands(for: [token], in: state)
        token.modifyIndex = index ?? 0
        var both: LogCommand = Self.sharing([command] + rows, ifUnchanged: index == nil ? [] : [token])
        both.copy.isShared = false
        return try await self.write(rows.isEmpty ? command : both, shownAs: command)
    }

    /// The command that writes a document, for tests and the simulator, where all servers know documents.
    public static func putting(_ document: Document) -> LogCommand {
        var command = LogCommand()
        command.documentPut = LogDocumentPut(document)
        return command
    }

    /// The command that replaces a document, unless it has changed since it was read.
    /// - Parameter newestKept: as for `put`.
    public static func replacing(_ old: Document, by new: Document, newestKept: UInt32 = 0) -> LogCommand {
        var command = Self.putting(new)
        command.documentPut.newestKept = newestKept
        command.documentPut.onlyIfUnchanged = true
        command.documentPut.casIndex = old.modifyIndex
        return command
    }

    /// The command that deletes a document in any case.
    public static func deleting(_ kind: String, _ name: String) -> LogCommand {
        var command = LogCommand()
        command.documentDelete.kind = kind
        command.documentDelete.name = name
        return command
    }

    /// Returns one command that writes several documents. Those that exist are left as they are.
    public static func creation(of documents: [Document]) -> LogCommand {
        var command: LogCommand = .init()
        command.batch.commands = documents.map {
            Self.replacing(Document(kind: $0.kind, name: $0.name, body: []), by: $0)
        }
        return command
    }

    /// Returns one command that deletes several documents. Those that have changed since are left out.
    public static func deletion(of kind: String, _ documents: [(name: String, modifyIndex: UInt64)]) -> LogCommand {
        var command = LogCommand()
        command.batch.commands = documents.map { document in
            var command = Self.deleting(kind, document.name)
            command.documentDelete.onlyIfUnchanged = true
            command.documentDelete.casIndex = document.modifyIndex
            return command
        }
        return command
    }

    /// Reads a document, changes it, and writes it if it has not changed in the meantime. Otherwise it tries again. The
    /// last attempt begins at most the time for one read and one write after the first.
    ///
    /// - Parameter body: gets the document and the state that it was read from. It may run several times.
    /// - Returns: `outdated` if others were faster in every attempt.
    public func change(
        _ kind: String, _ name: String, _ body: (Document?, Registry) throws(ClusterError) -> DocumentChange
    ) async throws(ClusterError) -> Outcome {
        var store = self
        let end = self.now() + self.readTimeout + self.writeTimeout
        for _ in 0..<Self.mostAttempts {
            let registry = try await self.registry()
            let existing = registry.document(kind, namedExactly: name).value
            let outcome: Outcome
            switch try body(existing, registry) {
            case .keep: return .done
            case .put(let document):
                outcome = try await store.put(document, ifModifiedAt: existing?.modifyIndex ?? 0)
            case .delete:
                guard let existing else { return .done }
                outcome = try await store.delete(kind, name, ifModifiedAt: existing.modifyIndex)
            }
            if outcome != .outdated { return outcome }
            // The request's number belongs to its first command. The next attempt writes another one.
            store.number = nil
            if self.now() >= end { break }
        }
        return .outdated
    }

    private func write(_ command: LogCommand, shownAs shown: LogCommand? = nil) async throws(ClusterError) -> Outcome {
        try await self.prepareServers()
        let result: LogResult
        if let author = self.author {
            result = try await self.cluster.propose(
                command, identity: self.identity, timeout: self.writeTimeout, number: self.number, by: author)
        } else if let number = self.number {
            result = try await self.cluster.propose(
                command, identity: self.identity, timeout: self.writeTimeout, number: number)
        } else {
            result = try await self.cluster.propose(command, identity: self.identity, timeout: self.writeTimeout)
        }
        self.onWritten?(shown ?? command, result)
        return switch result.kind {
        case .ok(true), .batch: .done
        case .failure(let failure): .refused(failure)
        case .ok, .txn, .sessionID, nil: .outdated
        }
    }

    // MARK: - The feature level

    public static let olderServers = "some servers have an older version that can't store this: upgrade them first"

    /// The one gate for mixed clusters. Returns once the cluster has this feature level, and raises the level if necessary.
    /// Throws `refused` with status 503 while a server lacks the level, or has not said that it has it.
    ///
    /// Above the base level, servers of the previous release can't return afterwards. So ask for such a level only at a user's
    /// request. In all other cases, check `Registry.featureLevel` first.
    public func prepareServers(for level: UInt32 = Registry.baseLevel) async throws(ClusterError) {
        // The feature level never decreases, so an old state that has it is sufficient.
        var known: UInt32? = self.cluster.currentView?.registry.featureLevel
        if known == nil { known = try await self.registry().featureLevel }
        if known ?? 0 >= level { return }
        var request = PeerRaftAdmin()
        (request.kind, request.featureLevel) = (.raiseFeatureLevel, level)
        try await self.cluster.raftAdmin(request)
        // A leader of the previous release reports success at its own level.
        if level <= Registry.baseLevel { return }
        guard try await self.registry().featureLevel >= level else {
            throw .refused(.unavailable, Self.olderServers)
        }
    }
}

extension LogDocumentPut {
    fileprivate init(_ document: Document) {
        self.init()
        self.kind = document.kind
        self.name = document.name
        self.alias = document.alias
        self.body = .init(document.body)
        switch document.owner {
        case .nobody: break
        case .session(let id): self.session = id
        case .node(let name): self.node = name
        }
    }
}
