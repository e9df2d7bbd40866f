import DequeModule
import Units

/// Where the bytes of the log are, to about 1 MiB. It knows the entries that were applied since the start.
public struct LogSizes: Sendable {
    /// Consecutive runs of entries, oldest first.
    private var runs: Deque<(last: LogIndex, bytes: UInt64)> = []
    private var bytesAfterRuns: UInt64 = 0

    mutating func add(_ bytes: Int, at index: LogIndex) {
        self.bytesAfterRuns += UInt64(bytes)
        if self.bytesAfterRuns >= 1 << 20 { self.runs.append((index, exchange(&self.bytesAfterRuns, with: 0))) }
    }

    /// The last entry that must go, so that at most `bytes` stay up to `end`. Zero if all may stay.
    func cut(keeping bytes: UInt64, upTo end: LogIndex) -> LogIndex {
        var kept: UInt64 = 0
        for run in self.runs.reversed() where run.last <= end {
            kept += run.bytes
            if kept > bytes { return run.last }
        }
        return .zero
    }

    mutating func remove(through index: LogIndex) {
        while let first = self.runs.first, first.last <= index { self.runs.removeFirst() }
    }
}
