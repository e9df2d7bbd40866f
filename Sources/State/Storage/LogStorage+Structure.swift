// No checksum covers SQLite's own structures, such as the header and the list of free pages. With damage there, all entries
// may be readable while each write fails.
extension LogStorage {
    /// False for a known format, also if one of its bits has flipped.
    static func isNewer(format: Int) -> Bool { format > Self.format && (format ^ 1).nonzeroBitCount > 1 }

    /// Checks the structure of the whole database. If all its rows are sound, it repairs the structure from them.
    /// - Returns: the damage that remains.
    func lastingPageDamage(_ scan: inout LogScan) throws(StorageError) -> String? {
        let damage: String? = try self.pageDamage()
        if scan.isQuarantined { return damage }
        do throws(SQLiteFailure) {
            if damage != nil { try self.file.execute("VACUUM") }
            if try self.file.integer("PRAGMA user_version") != Int64(Self.format) {
                try self.file.execute("PRAGMA user_version=\(Self.format)")
                scan.findings.append("the format number of raft.db was damaged, and is repaired")
            }
        } catch {
            if error.isIO { throw self.fail(error, "repairing raft.db") }
            guard error.isFull else { return damage ?? "raft.db has a damaged header: \(error.text)" }
            scan.findings.append("raft.db is damaged, and the disk has no room for a repair. No entry is lost")
            return nil
        }
        guard let damage else { return nil }
        if try self.pageDamage() != nil { return damage }
        scan.findings.append("\(damage). The file is repaired, and no entry is lost")
        return nil
    }

    /// Nil when the structure is intact.
    private func pageDamage() throws(StorageError) -> String? {
        do throws(SQLiteFailure) {
            let verdict: String = try self.file.text("PRAGMA quick_check(1)") ?? "ok"
            return verdict == "ok" ? nil : "raft.db has damaged pages: \(verdict)"
        } catch {
            guard error.isDamage || error.isForeignSchema else {
                throw self.fail(error, "checking the pages of raft.db")
            }
            return "raft.db has damaged pages: \(error.text)"
        }
    }
}
