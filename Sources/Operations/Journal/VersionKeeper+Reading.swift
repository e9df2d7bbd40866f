import Certificates
import ClusterAPI
import Storage
import Undo
import Units

extension VersionKeeper {
    /// - Returns: false if the page is damaged, or no key opens it.
    func read(
        _ page: VersionStorage.Page, where isWanted: (LogIndex, UInt64, ArraySlice<UInt8>?) -> Bool,
        _ body: (RecordChange) -> Bool
    ) throws(StorageError) -> Bool {
        let sealed: [UInt8] = try self.storage.body(of: page)
        guard let bytes = try? self.sealer.open(sealed, context: Self.context(page.span)) else { return false }
        return (try? VersionPage.read(bytes, by: page.span.author ?? "", where: isWanted, body)) != nil
    }

    func answer(_ query: VersionQuery) throws(StorageError) -> VersionList {
        var list = VersionList()
        if self.budget == 0 || self.missed != nil {
            let cause: VersionLoss.Cause = self.budget == 0 ? .off : .unseen
            list.loss = VersionLoss(index: query.indexes.upperBound, time: SystemClock.wallTime(), cause: cause)
            return list
        }
        var wider: VersionQuery = query
        if query.ignoresLostNames { wider.selectors.append(RecordSelector(.key, ByteKey([]), isPrefix: true)) }
        var lost: [VersionSpan] = self.losses.values.filter { $0.mayMatch(wider) }
        // One log entry is in one page.
        let isOneEntry: Bool = query.indexes.lowerBound == query.indexes.upperBound
        var hasEntry: Bool = false
        try self.storage.forEach(through: query.indexes.upperBound) { page throws(StorageError) in
            let floor: LogIndex = (list.hasMore ? list.changes.first?.index : nil) ?? query.indexes.lowerBound
            guard page.span.last >= floor, query.limit > 0 || isOneEntry, list.refused == nil else { return false }
            guard page.span.mayMatch(query) else { return true }
            let isRead: Bool = try self.collect(page, query, into: &list, hasEntry: &hasEntry)
            if !isRead { lost.append(page.span) }
            return true
        }
        list.changes.sort { $0.index < $1.index }
        if isOneEntry, hasEntry { return list }
        list.loss = lost.max { $0.last < $1.last }.map { span in
            let causes: [Int64: VersionLoss.Cause] = [
                Self.expired: .expired, Self.unseen: .unseen, Self.restored: .restored,
            ]
            let isDamaged: Bool = self.losses[span.owner] != span
            return VersionLoss(
                index: span.last, time: span.time, cause: isDamaged ? .unseen : causes[span.owner] ?? .evicted)
        }
        return list
    }

    /// - Parameter hasEntry: it is set if the page has any change at the chosen indexes.
    private func collect(
        _ page: VersionStorage.Page, _ query: VersionQuery, into list: inout VersionList, hasEntry: inout Bool
    ) throws(StorageError) -> Bool {
        var (found, isInRange): (VersionList, Bool) = (VersionList(), false)
        let isLimited: Bool = query.limit < .max || query.bytesMax < .max
        let isRead: Bool = try self.read(
            page,
            where: { index, time, key in
                guard query.indexes.contains(index) else { return false }
                isInRange = true
                guard query.limit > 0, query.times.contains(time) else { return false }
                guard let key, !query.selectors.isEmpty else { return true }
                return query.selectors.contains { $0.chooses(key: key) }
            }
        ) { change in
            if !query.selectors.isEmpty, !query.selectors.contains(where: { $0.chooses(change) }) { return true }
            guard query.admits(change) else { return true }
            if query.refuses(change) { found.refused = change } else { found.changes.append(change) }
            // A deleted tree is one page.
            if isLimited, found.changes.count - query.limit > 1024 { found.cut(to: query) }
            return found.refused == nil
        }
        (list.refused, hasEntry) = (found.refused, hasEntry || isInRange)
        list.changes += found.changes
        list.hasMore = list.hasMore || found.hasMore
        if isLimited, !found.changes.isEmpty { list.cut(to: query) }
        return isRead
    }
}

extension VersionList {
    fileprivate mutating func cut(to query: VersionQuery) {
        // The sort is stable, so the changes of one entry keep their order.
        self.changes.sort { $0.index < $1.index }
        var (count, bytes): (Int, Int) = (0, 0)
        for change in self.changes.reversed() {
            bytes += change.size
            guard count < query.limit, bytes <= query.bytesMax || count == 0 else { break }
            count += 1
        }
        self.hasMore = self.hasMore || count < self.changes.count
        self.changes.removeFirst(self.changes.count - count)
    }
}
