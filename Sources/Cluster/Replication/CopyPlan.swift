import AccessPolicy
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// Turns the pages of one transfer into the log entries of a secondary. The last entry changes all at once. It does no I/O.
public struct CopyPlan: Sendable {
    let state: Registry
    private let secrets: TokenSecrets
    private var named: Set<SharedRecord.Key> = []
    private var bytes: Int = 0
    private(set) var added: [Document] = []
    private(set) var changed: [Document] = []
    private(set) var removed: [Document] = []
    /// The local tokens that give way to a global one with the same id or secret.
    private(set) var displaced: [String] = []
    /// The first page, without its records.
    public private(set) var head: CopyPage?

    public init(for state: Registry, _ secrets: TokenSecrets) { (self.state, self.secrets) = (state, secrets) }

    public mutating func add(_ page: CopyPage) throws(ClusterError) {
        guard page.level <= self.state.featureLevel,
            page.records.allSatisfy({ Registry.sharedKinds.contains($0.key.kind) })
        else {
            throw .refused(.failed, "the primary has records that this version would not obey: upgrade this datacenter")
        }
        if self.head == nil {
            self.head = page
            self.head?.records = []
        }
        self.bytes += page.records.reduce(4096) { $0 + $1.size }
        guard self.head?.point == page.point, self.bytes <= Registry.largestRestore else {
            throw .refused(.failed, "the primary's records are of several states, or larger than 1 GiB")
        }
        for record in page.records where self.named.insert(record.key).inserted && record.body != nil {
            try self.add(record)
        }
        if page.next == nil, page.isWhole {
            self.removed += self.state.sharedDocuments.filter { !self.named.contains(SharedRecord.Key($0)) }
        }
    }

    private mutating func add(_ record: SharedRecord) throws(ClusterError) {
        let old: Document? = self.state.document(record.key.kind, namedExactly: record.key.name).value
        if record.body == "" {
            if let old, old.isShared { self.removed.append(old) }
            return
        }
        // A former primary's login token must no longer end with the auth method here.
        if let old, (try? SharedRecord(old, self.secrets)) == record,
            !old.endsWithMethod
        {
            return
        }
        var new: Document = try record.document(self.secrets)
        guard new.isShared, !new.name.isEmpty, record.size <= 8 * Document.largestBody else {
            throw .refused(.failed, "the primary has sent a record that is not shared: \(new.label)")
        }
        if new.kind == AccessToken.kind, let secret = record.secret,
            let twin = self.state.document(new.kind, self.secrets.hash(secret, in: self.state)).value, !twin.isShared,
            twin.name != new.name
        {
            self.removed.append(twin)
            self.displaced.append(twin.name)
        }
        if old?.isShared == false { self.displaced.append(new.name) }
        new.createIndex = old?.createIndex ?? .max
        if old == nil { self.added.append(new) } else { self.changed.append(new) }
    }

    /// True if a record is lost that the cluster has now.
    private var losesRecords: Bool { !self.changed.isEmpty || !self.removed.isEmpty }

    /// True if the transfer changes no record.
    var isEmpty: Bool { self.added.isEmpty && !self.losesRecords }

    public func preview(of primary: String) -> CopyPreview {
        // Tokens come last, because they may be too many to name.
        func records(_ documents: [Document]) -> CopyPreview.Records { .init(documents.tokensLast, name: \.label) }
        var preview: CopyPreview = .init(
            primary: primary, point: self.head?.point.description ?? "", added: records(self.added),
            changed: .init(self.changed.tokensLast) {
                $0.label(replacing: self.state.document($0.kind, namedExactly: $0.name).value)
            }, removed: records(self.removed))
        let revoked: [String] = (self.added + self.changed).filter(self.isRevoked).map(\.name)
        if !revoked.isEmpty { preview.revoked = revoked }
        return preview
    }

    /// The tokens of a deleted auth method stay stored for a while.
    private func isRevoked(_ document: Document) -> Bool {
        guard document.kind == AccessToken.kind else { return false }
        guard let present = self.state.document(AccessToken.kind, namedExactly: document.name).value else {
            return RevocationTable.contains(document, in: self.state)
        }
        return present.isShared && present.endsWithMethod && self.state.accessToken(document.name).value == nil
    }

    /// What the primary has deleted. Records also go by a join and by `accept`, which revoke nothing.
    private var deleted: [Document] {
        let isFollowed: Bool = CopyPosition(in: self.state)?.phase == .following && self.head?.knowsBase == true
        return isFollowed && self.position?.phase == .following
            ? self.removed.suffix(Int(RevocationTable.mostKept)) : []
    }

    /// The difference as row streams. There is at least one.
    public func pieces(bytes limit: Int = 1 << 20) -> [[UInt8]] {
        var (pieces, rows, bytes): ([[UInt8]], Registry, Int) = ([], Registry(), 0)
        let revocations: [Document] = self.deleted.compactMap { RevocationTable.row(for: $0, in: self.state) }
        for document in self.removed.map({ Document(kind: $0.kind, name: $0.name, body: []) }) + self.changed
            + self.added + revocations
        {
            if bytes >= limit {
                pieces.append(rows.encodedRows(.restorable))
                (rows, bytes) = (Registry(), 0)
            }
            rows.load(document)
            bytes += 128 + document.body.count + 2 * document.name.utf8.count + document.alias.utf8.count
        }
        return pieces + [rows.encodedRows(.restorable)]
    }

    /// The command that stores a piece until the last one comes.
    public func staging(_ piece: [UInt8], number: Int) -> LogCommand {
        var rows = Registry()
        rows.load(Document(kind: Registry.copyPageKind, name: "\(number)", body: piece, createIndex: .max))
        var command: LogCommand = DocumentStore.sharing([], ifUnchanged: self.conditions)
        (command.copy.rows, command.copy.isShared) = (Data(rows.encodedRows(.restorable)), false)
        return command
    }

    /// The command that applies all pieces. It changes nothing if the position or a page has changed meanwhile.
    /// - Parameter staged: the indexes of the results of `staging`.
    public func completion(
        with piece: [UInt8], staged: [UInt64], at position: CopyPosition
    ) throws(ClusterError) -> LogCommand {
        let pages: [Document] = staged.enumerated().map {
            Document(kind: Registry.copyPageKind, name: "\($0.offset)", body: [], modifyIndex: $0.element)
        }
        // The pieces have all revocations. These commands bound their table.
        let bounding: [LogCommand] = RevocationTable.commands(for: self.deleted.tokensLast.suffix(2), in: self.state)
        var command: LogCommand = DocumentStore.sharing(
            try position.commands() + bounding, ifUnchanged: self.conditions + pages)
        command.copy.rows = Data(piece)
        return command
    }

    private var conditions: [Document] { [CopyPosition.stored(in: self.state).value].compactMap { $0 } }

    /// The position after this transfer. Nil if it stays.
    public var position: CopyPosition? {
        guard let head, let before = CopyPosition(in: self.state), before.phase != .held else { return nil }
        let loses: Bool = before.phase == .joining && self.losesRecords
        let goesBack: Bool = head.point.index < before.point?.index ?? 0
        if !head.knowsBase || loses || goesBack { return before.withSameRecords(.held, point: before.point) }
        if before.phase == .following, before.point == head.point { return nil }
        return CopyPosition(primary: before.primary, .following, point: head.point)
    }
}

extension [Document] {
    var tokensLast: [Document] {
        self.filter { $0.kind != AccessToken.kind } + self.filter { $0.kind == AccessToken.kind }
    }
}
