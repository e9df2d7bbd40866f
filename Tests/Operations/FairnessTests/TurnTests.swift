import ClusterAPI
import Fairness
import Glibc
import NIOCore
import NIOPosix
import Synchronization
import Testing
import Threads
import Units

func account(_ name: String) -> Account { Account(Owner(address: name), .absent, address: name) }

/// Jobs that keep their threads until the test ends them.
private final class LongJobs: Sendable {
    private let isOver = Atomic(false)
    private let tasks = Mutex<[Task<Void, Never>]>([])

    func start(on lane: Lane) {
        for _ in 0..<50 {
            let task = Task(executorPreference: lane) { while !self.isOver.load(ordering: .relaxed) { usleep(1000) } }
            self.tasks.withLock { $0.append(task) }
        }
    }

    func end() async {
        self.isOver.store(true, ordering: .relaxed)
        for task in self.tasks.withLock({ $0 }) { await task.value }
    }
}

private actor Counter {
    private var count = 0
    func next() -> Int {
        self.count += 1
        return self.count
    }
}

private func threadName() -> String {
    var bytes = [UInt8](repeating: 0, count: 16)
    let file = open("/proc/thread-self/comm", O_RDONLY)
    defer { close(file) }
    let count = read(file, &bytes, 16)
    return String(decoding: bytes.prefix(max(count - 1, 0)), as: UTF8.self)
}

@Suite(.timeLimit(.minutes(1))) struct TurnTests {
    @Test(arguments: [1, 2, 8]) func endlessJobsOnAllRoutesOfThreeAccountsHoldUpNobodyElse(processors: Int) async {
        let (pool, jobs) = (WorkerPool(processors: processors), LongJobs())
        let greedy = ["a", "b", "c"].map(account)
        for account in greedy { for route in 0..<10 { jobs.start(on: Lane(account, route: "\(route)", pool: pool)) } }
        for lane in [
            Lane(account("quiet"), route: "0", pool: pool), Lane(greedy[0], route: "renew", isVital: true, pool: pool),
        ] {
            #expect(await Task(executorPreference: lane) { threadName() }.value == "serai-worker")
        }
        await jobs.end()
    }

    @Test func aSmallRequestStaysOnItsLoopUntilItsCallerHasUsedTheBudgetInTime() async throws {
        let (group, pool) = (MultiThreadedEventLoopGroup(numberOfThreads: 1), WorkerPool(processors: 2))
        let (loop, lane) = (group.next(), Lane(account("a"), route: "", pool: pool))
        let stay = try #require(LoopStay(lane, on: loop))
        let places = await Task(executorPreference: stay) {
            let first = loop.inEventLoop
            // Only a job that gets more than a third of a core can use the budget of all callers.
            var time = timespec()
            clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
            let end = time.tv_sec + 2
            while time.tv_sec < end { clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) }
            await Task.yield()
            return [first, threadName() == "serai-worker"]
        }.value
        #expect(places == [true, true])
        #expect(LoopStay(lane, on: loop) == nil)
        // The budget of all callers is used too. Another node has its own.
        let other = WorkerPool(processors: 2)
        #expect(LoopStay(Lane(account("b"), route: "", pool: pool), on: loop) == nil)
        #expect(LoopStay(Lane(account("b"), route: "", pool: other), on: loop) != nil)
        #expect(LoopStay(Lane(lane.account, route: "", pool: other), on: loop) == nil)
        try await group.shutdownGracefully()
    }

    @Test func aCostlyRouteDoesNotHoldUpTheOtherRoutesOfItsAccount() async {
        let (pool, jobs, caller) = (WorkerPool(processors: 2), LongJobs(), account("a"))
        jobs.start(on: Lane(caller, route: "costly", pool: pool))
        let other = Lane(caller, route: "other", pool: pool)
        #expect(await Task(executorPreference: other) { threadName() }.value == "serai-worker")
        await jobs.end()
    }

    @Test func anActorThatASlowedCallerHasCalledStillAnswersOthers() async throws {
        let (jobs, counter) = (LongJobs(), Counter())
        let lane = Lane(account("a"), route: "", pool: WorkerPool(processors: 2))
        let slowed = Task(executorPreference: lane) {
            jobs.start(on: lane)
            _ = await counter.next()
            return threadName()
        }
        var own = 1
        repeat {
            try await Task.sleep(for: .milliseconds(20))
            own += 1
        } while await counter.next() < own
        await jobs.end()
        #expect(await slowed.value == "serai-worker")
    }

    @Test func aLaneIsChargedForItsWork() async {
        let lane = Lane(account("a"), route: "", pool: WorkerPool(processors: 2))
        for _ in 0..<2 { _ = await Task(executorPreference: lane) { threadName() }.value }
        #expect(lane.perSecond(at: SystemClock.now()).time > 0)
    }

    @Test func onACrowdedLoopTheLastOwnerIsServedSecond() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let order = try await loop.flatSubmit { () -> EventLoopFuture<[String]> in
            let (turns, done) = (LoopTurns(loop), loop.makePromise(of: [String].self))
            var served: [String] = []
            for name in Array(repeating: "greedy", count: 1000) + ["quiet"] {
                let serve = {
                    served.append(name)
                    if served.count == 1001 { done.succeed(served) }
                }
                if turns.admit() { serve() } else { turns.wait(as: Owner(address: name), serve) }
            }
            return done.futureResult
        }.get()
        #expect(order.firstIndex(of: "quiet") == 128 + 1)
    }

    /// Each request leaves a chain of tasks behind, as a stream of HTTP/2 does.
    @Test func aCrowdedLoopStillReadsItsSockets() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let accepted = loop.makePromise(of: Int.self)
        let served = NIOLoopBoundBox.makeBoxSendingValue(0, eventLoop: loop)
        let listener = try await ServerBootstrap(group: loop).childChannelInitializer { channel in
            accepted.succeed(served.value)
            return channel.close()
        }.bind(host: "127.0.0.1", port: 0).get()
        let address = try #require(listener.localAddress)
        let client = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(client) }
        loop.execute {
            let turns = LoopTurns(loop)
            for number in 0..<1000 {
                turns.wait(as: Owner(address: "greedy")) {
                    if number == 0 { _ = address.withSockAddr { connect(client, $0, socklen_t($1)) } }
                    served.value += 1
                    loop.execute { loop.execute { loop.execute { usleep(30) } } }
                }
            }
        }
        #expect(try await accepted.futureResult.get() < 500)
        try await listener.close()
    }

    @Test func aJobIsNotChargedForTheTimeWithoutAProcessor() {
        let lane = Lane(account("sleeper"), route: "r")
        var stint = Stint()
        for _ in 0..<40 { _ = stint.run(in: lane) {} }
        let charged = stint.run(in: lane) { usleep(200_000) }
        #expect(charged < 0.05)
    }

    @Test func aPauseNeedsCompetitionAndHasABound() {
        #expect(Stint.pause(used: 5, elapsed: 5) == 0)
        #expect(Stint.pause(used: 0.01, elapsed: 0.011) < Stint.pause(used: 0.01, elapsed: 0.02))
        #expect(Stint.pause(used: 0.01, elapsed: 60) == Stint.pause(used: 0.01, elapsed: 0.02))
        #expect(Stint.pause(used: 5, elapsed: 60) == 1)
    }

    @Test func writesBeyondTheWindowStartInOrderAndWithoutRecursion() {
        let window = WriteWindow()
        let started = Mutex<[Int]>([])
        #expect((0..<10).count { _ in window.enter(bytes: 512 << 10) } == 4)
        let queued = (0..<20_000).count { number in
            window.wait(bytes: 10) {
                started.withLock { $0.append(number) }
                window.leave(bytes: 10)
            }
        }
        #expect(queued == 16_384 && started.withLock { $0.isEmpty })
        window.leave(bytes: 512 << 10)
        #expect(started.withLock { $0 } == Array(0..<16_384))
        #expect(window.enter(bytes: 10))
    }
}
