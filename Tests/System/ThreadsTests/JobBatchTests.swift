import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing
import Threads

struct JobBatchTests {
    /// Keeps its jobs until the test runs them.
    private final class Jobs: TaskExecutor {
        let waiting = Mutex<[UnownedJob]>([])
        let events = Mutex<[String]>([])

        var seen: [String] { self.events.withLock { $0 } }
        func note(_ event: String) { self.events.withLock { $0.append(event) } }

        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            self.waiting.withLock { $0.append(job) }
        }
    }

    @Test func aBatchHoldsBackOnlyItsOwnTasks() async throws {
        let (jobs, loop) = (Jobs(), MultiThreadedEventLoopGroup.singleton.next())
        let task = Task(executorPreference: EventLoopExecutor(loop)) {
            await withTaskExecutorPreference(jobs) {
                JobBatch.current?.atEnd { jobs.note("woken") }
                loop.hop { jobs.note("hop") }
                _ = Task(executorPreference: EventLoopExecutor(loop)) { jobs.note("other task") }
            }
            jobs.note("returned")
        }
        try await eventually("the task has a job") { jobs.waiting.withLock { !$0.isEmpty } }
        let batch = JobBatch()
        while let job = jobs.waiting.withLock({ $0.popLast() }) { batch.run(job, on: jobs.asUnownedTaskExecutor()) }
        try await eventually("the others have run") { jobs.seen.count >= 2 }
        try await loop.submit {}.get()
        #expect(jobs.seen == ["hop", "other task"])
        batch.end()
        await task.value
        #expect(jobs.seen == ["hop", "other task", "woken", "returned"])
    }
}
