import Storage
import Testing

@Suite struct ClosedFileTests {
    /// Otherwise a second copy of the directory would leave the log of the first one in place.
    @Test func eachDatabaseLeavesAnEmptyWriteAheadLog() throws {
        let directory = try TemporaryDirectory()
        for _ in 0..<2 {
            _ = try AgentStorage(directory: directory.path)
            _ = try LogStorage(directory: directory.path, settings: smallSettings)
            _ = try JournalStorage(path: "\(directory.path)/journal.db")
            for name in ["local", "raft", "journal"] {
                #expect(try PosixFileSystem().size("\(directory.path)/\(name).db-wal") == 0, "\(name)")
            }
        }
    }
}
