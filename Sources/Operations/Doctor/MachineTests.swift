import ClusterAPI
import Diagnosis
import Files
import Glibc
import Synchronization
import Threads
import Units

/// Measures a server's disk and processor. The times of real writes would say nothing about an idle cluster, and would
/// remember a fault that is over.
final class MachineTests: Sendable {
    struct Disk: Sendable {
        var fastest: Nanoseconds?
        var failure: String?
    }

    private let folder: String
    private let disk: SharedWork<Disk> = SharedWork()
    /// When the sync that is under way began, and the fastest before it.
    private let syncing: Mutex<(began: Instant, fastest: Nanoseconds?)?> = Mutex(nil)

    init(folder: String) { self.folder = folder }

    /// Syncs a small file until one sync is fast, for up to a second.
    func testDisk(within time: Nanoseconds) async -> Disk {
        let disk: Disk? = await within(time) { await self.disk.result { await Self.onThread { self.sync() } } }
        return disk
            ?? Disk(fastest: self.syncing.withLock { $0.map { $0.fastest ?? SystemClock.now().since($0.began) } })
    }

    private func sync() -> Disk {
        var disk: Disk = .init()
        let (path, began): (String, Instant) = ("\(self.folder)/doctor.tmp", SystemClock.now())
        self.syncing.withLock { $0 = (began, nil) }
        defer { self.syncing.withLock { $0 = nil } }
        let block: [UInt8] = [UInt8](repeating: 0x55, count: 4_096)
        do throws(FileFailure) {
            let file: OpenFile = try OpenFile(changing: path, [.create, .refuseLinks])
            unlink(path)
            repeat {
                let start: Instant = SystemClock.now()
                self.syncing.withLock { $0 = (start, disk.fastest) }
                try file.write(block, at: 0)
                try file.synchronizeData()
                let time: Nanoseconds = SystemClock.now().since(start)
                disk.fastest = min(disk.fastest ?? time, time)
                if time.inMilliseconds < Examination.slowSync { break }
            } while SystemClock.now().since(began) < .seconds(1)
        } catch {
            // A full disk has a finding of its own.
            if error.code != ENOSPC, error.code != EDQUOT { disk.failure = error.reason.lowercased() }
        }
        return disk
    }

    /// The share of the time in which a thread that sleeps for a millisecond wakes up 20 ms late or more, in percent.
    /// Linux prefers such a thread, so a machine that is only busy has a low share.
    func testProcessor() async -> Int {
        await Self.onThread {
            let began: Instant = SystemClock.now()
            var (last, lost): (Instant, UInt64) = (began, 0)
            while true {
                usleep(1_000)
                let now: Instant = SystemClock.now()
                if now.since(last) >= .milliseconds(20) { lost += now.since(last).rawValue }
                last = now
                let share: Int = .init(lost * 100 / max(1, now.since(began).rawValue))
                // A high share must last.
                if now.since(began) >= (share < Examination.starved ? .milliseconds(200) : .milliseconds(1_500)) {
                    return share
                }
            }
        }
    }

    /// The load average of the last minute, for each processor.
    static var load: Int? {
        var average: Double = 0
        return getloadavg(&average, 1) == 1 ? Int(average) / max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN))) : nil
    }

    private static func onThread<Value: Sendable>(_ body: @escaping @Sendable () -> Value) async -> Value {
        await withCheckedContinuation { continuation in
            _ = WorkerThread(name: "serai-doctor") { continuation.resume(returning: body()) }
        }
    }
}
