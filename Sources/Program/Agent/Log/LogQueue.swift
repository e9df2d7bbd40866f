import Synchronization
import Threads
import Units

/// Passes lines of the log to a thread of their own, so that a slow disk or a full pipe never delays the threads that log.
final class LogQueue: Sendable {
    private let lines: Inbox<[UInt8]> = Inbox(limit: 16_384)
    private let thread: WorkerThread
    private let missed: Atomic<Int> = Atomic(0)

    init<Place: Sendable>(name: String, _ place: Place, write: @escaping @Sendable (inout Place, [UInt8]) -> Void) {
        self.thread = WorkerThread(name: name) { [lines = self.lines] in
            var place: Place = place
            while let batch = lines.take(timeout: .seconds(3600)) {
                for line in batch { write(&place, line) }
            }
        }
    }

    /// - Parameter note: makes the line that says how many are missing. Lines are dropped when too many are waiting.
    func write(_ line: [UInt8], note: (Int) -> String) {
        let missed: Int = self.missed.exchange(0, ordering: .relaxed)
        let bytes: [UInt8] = missed == 0 ? line : Array("\(note(missed))\n".utf8) + line
        if !self.lines.post(bytes) { self.missed.wrappingAdd(missed + 1, ordering: .relaxed) }
    }

    /// Gives the thread an empty line, which no logger writes.
    func signal() { self.lines.post([], always: true) }

    /// Returns when all waiting lines are written, or after 2 s.
    func close() {
        self.lines.close()
        self.thread.join(timeout: .seconds(2))
    }
}
