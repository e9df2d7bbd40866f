import Certificates
import ClusterAPI
import Registry
import Storage
import Undo
import Units

/// Keeps the old values of records within a budget, and a record of those that it lacks.
///
/// Each applied change is in a page or in a loss. A server that has missed changes may have missed an erasure, so it drops all
/// of its pages.
final class VersionKeeper {
    let storage: VersionStorage
    let sealer: Sealer
    let budget: Int
    private(set) var through: LogIndex
    /// The newest stretch that each owner has lost, together with its earlier ones.
    private(set) var losses: [Int64: VersionSpan] = [:]
    private var bytes: Int = 0
    /// The last entry that is missing; nil if the file accounts for all.
    private(set) var missed: LogIndex?
    /// True if the file may have bytes of erased values.
    private(set) var hasTraces: Bool
    private var newestWallTime: UInt64 = 0

    /// The owners of losses that concern every writer.
    static let expired: Int64 = 0
    static let unseen: Int64 = 1
    private static let crowded: Int64 = 2
    static let restored: Int64 = 3
    private static let lossesMax: Int = 1024

    init(in journal: JournalStorage, sealer: Sealer, budget: Int) throws(StorageError) {
        (self.storage, self.sealer, self.budget) = (try VersionStorage(in: journal), sealer, budget)
        (self.through, self.hasTraces) = (try self.storage.mark(), try self.storage.hasTraces)
        for loss in try self.storage.losses() { self.losses[loss.owner] = loss }
        try self.storage.forEach { page in
            self.bytes += page.size + VersionShares.overhead
            self.through = max(self.through, page.span.last)
            self.newestWallTime = max(self.newestWallTime, page.span.wallTime)
            return true
        }
        guard budget == 0, self.through > .zero else { return }
        try journal.together {
            try self.storage.removeAll()
            try self.noteTraces()
        }
        (self.through, self.losses, self.bytes) = (.zero, [:], 0)
    }

    /// Call it if changes up to this entry will never be added.
    func miss(through index: LogIndex) {
        if index > self.through, self.budget > 0 { self.missed = max(index, self.missed ?? index) }
    }

    /// Call it after a transaction has failed, because the variables may then differ from the file.
    func fail(through index: LogIndex) {
        if self.budget > 0 { self.missed = max(index, self.through, self.missed ?? index) }
    }

    // MARK: - Writing, within a transaction

    /// - Parameter mark: all changes up to this entry have arrived; nil if that is not known.
    func add(_ entries: [LoggedChanges], mark: LogIndex?) throws(StorageError) {
        if self.budget == 0 {
            if entries.contains(where: { Self.erasure(in: $0) != nil }) { try self.noteTraces() }
            return
        }
        self.newestWallTime = max(self.newestWallTime, entries.last?.wallTime ?? 0)
        try self.forgetIfMissed()
        var batch = VersionBatch(budget: self.budget)
        for entry in entries where entry.index > self.through {
            self.through = entry.index
            batch.add(entry)
            if entry.changes.contains(where: { if case .restored = $0 { true } else { false } }) {
                var span = VersionSpan(owner: Self.restored, author: nil, first: .zero, last: entry.index)
                (span.time, span.wallTime) = (entry.shownTime, entry.wallTime)
                try self.lose([span], to: Self.restored)
            }
            guard let erasure = Self.erasure(in: entry) else { continue }
            try self.store(batch)
            batch = VersionBatch(budget: self.budget)
            try self.erase(erasure)
        }
        try self.store(batch)
        if self.bytes > self.budget { try self.evict() }
        guard let mark else { return }
        self.through = max(self.through, mark)
        try self.storage.mark(self.through)
    }

    private func forgetIfMissed() throws(StorageError) {
        guard let missed else { return }
        try self.storage.removeAll()
        if self.bytes > 0 { try self.noteTraces() }
        (self.bytes, self.losses) = (0, [:])
        var span = VersionSpan(owner: Self.unseen, author: nil, first: .zero, last: missed)
        (span.time, span.wallTime) = (SystemClock.wallTime(), self.newestWallTime)
        self.through = max(self.through, missed)
        try self.lose([span], to: Self.unseen)
        self.missed = nil
    }

    private func store(_ batch: VersionBatch) throws(StorageError) {
        var lost: [VersionSpan] = batch.lost
        for page in batch.finished {
            if page.bytes.count > self.budget {
                lost.append(page.span)
            } else {
                try self.put(page, replacing: nil)
            }
        }
        try self.lose(lost)
    }

    private func put(_ page: VersionPage, replacing id: Int64?) throws(StorageError) {
        guard let body = try? self.sealer.seal(page.bytes, context: Self.context(page.span)) else {
            throw .fatal("old values can't be encrypted")
        }
        try self.storage.put(page.span, body: body, replacing: id)
        self.bytes += body.count + VersionShares.overhead
    }

    static func context(_ span: VersionSpan) -> String {
        "journal/versions/\(span.first.rawValue)/\(span.author ?? "")"
    }

    /// It frees a twentieth more than it must, because it reads the list of all pages.
    private func evict() throws(StorageError) {
        var pages: [VersionStorage.Page] = []
        try self.storage.forEach {
            pages.append($0)
            return true
        }
        var excess: Int = self.bytes - (self.budget - self.budget / 20)
        let taken: [VersionStorage.Page] = VersionShares.evictionOrder(pages, budget: self.budget).prefix { page in
            // A large page stays while the budget holds it.
            let isNeeded: Bool = excess > (page.size > self.budget / 20 ? self.budget / 20 : 0)
            excess -= page.size + VersionShares.overhead
            return isNeeded
        }
        try self.remove(taken, to: nil)
    }

    /// Removes the pages and the losses whose log time is before this one.
    func trim(before time: UInt64) throws(StorageError) {
        if self.budget == 0 { return }
        try self.forgetIfMissed()
        try self.remove(try self.storage.pages(before: time), to: Self.expired)
        try self.fold(self.losses.values.filter { $0.owner < 0 && $0.wallTime < time }, into: Self.expired)
    }

    private func remove(_ pages: [VersionStorage.Page], to owner: Int64?) throws(StorageError) {
        for page in pages {
            try self.storage.remove(page)
            self.bytes -= page.size + VersionShares.overhead
        }
        try self.lose(pages.map(\.span), to: owner)
    }

    // MARK: - Losses

    /// - Parameter general: the owner of a loss that concerns every writer; nil leaves each loss to its own owner.
    private func lose(_ spans: [VersionSpan], to general: Int64? = nil) throws(StorageError) {
        if spans.isEmpty { return }
        var owners: Set<Int64> = []
        for var span in spans {
            if let general {
                (span.owner, span.author, span.first) = (general, nil, .zero)
                (span.prefix, span.hasDocuments) = (ByteKey([]), true)
            }
            self.losses[span.owner, default: span].include(span)
            owners.insert(span.owner)
        }
        for case let loss? in owners.map({ self.losses[$0] }) { try self.storage.put(loss: loss) }
        try self.storage.mark(self.through)
        guard self.losses.count > Self.lossesMax else { return }
        let oldest: [VersionSpan] = self.losses.values.filter { $0.owner < 0 }.sorted { $0.last < $1.last }
        try self.fold(oldest.dropLast(Self.lossesMax / 2), into: Self.crowded)
    }

    private func fold(_ losses: [VersionSpan], into general: Int64) throws(StorageError) {
        for loss in losses {
            self.losses[loss.owner] = nil
            try self.storage.removeLoss(of: loss.owner)
        }
        try self.lose(losses, to: general)
    }

    // MARK: - Erasing

    private static func erasure(in entry: LoggedChanges) -> Erasure? {
        guard case .document(nil, let document?)? = entry.changes.first else { return nil }
        return Erasure(document)
    }

    private func erase(_ erasure: Erasure) throws(StorageError) {
        var query = VersionQuery()
        query.selectors = erasure.selectors
        var pages: [VersionStorage.Page] = []
        try self.storage.forEach {
            if $0.span.mayMatch(query) { pages.append($0) }
            return true
        }
        for page in pages {
            var (next, isChanged): (VersionPage, Bool) = (VersionPage(page.span), false)
            let isRead: Bool = try self.read(page, where: { _, _, _ in true }) { change in
                var change: RecordChange = change
                if erasure.selectors.contains(where: { $0.chooses(change) }) {
                    change.erase()
                    isChanged = true
                }
                next.append(change)
                return true
            }
            if !isRead { try self.remove([page], to: nil) }
            guard isRead, isChanged else { continue }
            self.bytes -= page.size + VersionShares.overhead
            try self.put(next, replacing: page.id)
        }
        try self.storage.mark(self.through)
        try self.noteTraces()
    }

    private func noteTraces() throws(StorageError) {
        try self.storage.noteTraces()
        self.hasTraces = true
    }

    /// Removes the bytes of erased values from the file, or leaves that to the next call. No transaction may be open.
    func removeTraces() throws(StorageError) {
        if self.hasTraces, try self.storage.removeTraces() { self.hasTraces = false }
    }
}
