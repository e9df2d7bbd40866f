import Agent
import Foundation
import Glibc
import Logging
import NIOPosix
import Synchronization
import Testing

/// Tests the messages to systemd, with sockets like those that systemd creates.
@Suite(.timeLimit(.minutes(2))) struct ServiceManagerTests {
    private func manager(_ box: Mailbox, _ more: [String: String] = [:], timeLimit: Duration = .seconds(60))
        -> ServiceManager
    {
        ServiceManager(more.merging(["NOTIFY_SOCKET": box.name]) { $1 }, timeLimit: timeLimit)
    }

    private func agent(
        _ look: @escaping @Sendable () async -> String = { "Fine" },
        _ progress: @escaping @Sendable () async -> ServiceManager.Progress = { .serves }
    ) -> ServiceManager.Questions { .init(look: look, progress: progress) }

    @Test(arguments: [false, true]) func aLifeIsToldInItsOrder(isAbstract: Bool) async throws {
        let box = try Mailbox(isAbstract: isAbstract)
        let manager = self.manager(box)
        manager.begin(Logger(label: "test"))
        #expect(await box.next() == "EXTEND_TIMEOUT_USEC=60000000")
        // Nothing has started yet, so there is nothing to reload.
        manager.beginReload()
        manager.endReload()
        manager.follow(self.agent())
        #expect(await box.next() == "READY=1\nSTATUS=Fine")
        manager.beginReload()
        let words = try #require(await box.next()).split(whereSeparator: { "\n=".contains($0) })
        #expect(words.count == 4 && words[0] == "RELOADING" && words[2] == "MONOTONIC_USEC")
        let time = try #require(words.last.flatMap { Double($0) }) / 1_000_000
        #expect(abs(time - ProcessInfo.processInfo.systemUptime) < 60)
        manager.endReload()
        #expect(await box.next() == "READY=1")
        manager.stop()
        #expect(await box.next() == "STOPPING=1\nSTATUS=Stops")
        manager.beginReload()
        #expect(await box.next(within: 0.3) == nil)
    }

    @Test func whoReachesNoLeaderIsReadyAfterAWhile() async throws {
        let box = try Mailbox()
        let manager = self.manager(box, timeLimit: .milliseconds(400))
        let began = ContinuousClock.now
        manager.follow(self.agent({ "Alone" }, { .waits }))
        #expect(await box.next() == "READY=1\nSTATUS=Alone")
        #expect(ContinuousClock.now - began >= .milliseconds(400))
    }

    @Test func whoCatchesUpIsNotReadyBefore() async throws {
        let box = try Mailbox()
        let manager = self.manager(box, timeLimit: .zero)
        let hasCaughtUp = Atomic(false)
        manager.follow(self.agent({ "Fine" }, { hasCaughtUp.load(ordering: .relaxed) ? .serves : .catchesUp }))
        #expect(await box.next(within: 0.5) == nil)
        hasCaughtUp.store(true, ordering: .relaxed)
        #expect(await box.next() == "READY=1\nSTATUS=Fine")
    }

    @Test func theWatchdogHearsOnlyOfAnAgentThatAnswers() async throws {
        let box = try Mailbox()
        let manager = self.manager(box, ["WATCHDOG_USEC": "300000", "WATCHDOG_PID": "\(getpid())"])
        let hangs = Atomic(false)
        manager.follow(
            self.agent({
                while hangs.load(ordering: .relaxed) { try? await Task.sleep(for: .milliseconds(10)) }
                return "Fine"
            }))
        #expect(await box.next() == "READY=1\nSTATUS=Fine")
        for _ in 0..<3 { #expect(await box.next() == "WATCHDOG=1") }
        hangs.store(true, ordering: .relaxed)
        // One message may already be sent.
        _ = await box.next(within: 0.3)
        #expect(await box.next(within: 0.6) == nil)
        hangs.store(false, ordering: .relaxed)
        #expect(await box.next() == "WATCHDOG=1")
    }

    @Test func anotherProcessesWatchdogIsNotFed() async throws {
        let box = try Mailbox()
        let manager = self.manager(box, ["WATCHDOG_USEC": "30000", "WATCHDOG_PID": "1"])
        manager.follow(self.agent())
        #expect(await box.next() == "READY=1\nSTATUS=Fine")
        #expect(await box.next(within: 0.3) == nil)
    }

    @Test func programsOfTheAgentDoNotInheritTheSocket() {
        // This is not the name of a socket, so nothing is sent if another test starts an agent now.
        setenv("NOTIFY_SOCKET", "none", 1)
        #expect(ServiceManager.takenFromEnvironment()["NOTIFY_SOCKET"] == "none")
        #expect(getenv("NOTIFY_SOCKET") == nil)
    }

    @Test func aServerServesOnceItHasALeaderAndAnAgentOnceItHasAServer() async throws {
        try await TestNodes.with { nodes in
            func questions(_ name: String) throws -> ServiceManager.Questions {
                try #require(nodes.running[name]).questions(MultiThreadedEventLoopGroup.singleton)
            }
            func untilServes(_ questions: ServiceManager.Questions) async throws {
                for _ in 0..<600 {
                    if case .serves = await questions.progress() { return }
                    try await Task.sleep(for: .milliseconds(100))
                }
                Issue.record("does not serve within a minute")
            }
            try await nodes.start("server-1")
            let first = try questions("server-1")
            #expect(await first.look() == "Server: there is no leader")
            guard case .waits = await first.progress() else {
                Issue.record("one server of three serves")
                return
            }
            for name in ["server-2", "server-3", "agent-1"] { try await nodes.start(name) }
            try await untilServes(first)
            let leader = try await nodes.leader()
            #expect(try await questions(leader).look() == "Server: this is the leader")
            let agent = try questions("agent-1")
            try await untilServes(agent)
            #expect(await agent.look().hasPrefix("Client agent: uses server 127."))
        }
    }
}

/// A datagram socket like the one that systemd has for each unit.
private final class Mailbox {
    let name: String
    private let file: Int32
    private let folder: String?

    struct Broken: Error {}

    init(isAbstract: Bool = false) throws {
        let unique = "serai-\(getpid())-\(UInt32.random(in: .min ... .max))"
        let folder = isAbstract ? nil : NSTemporaryDirectory() + unique
        if let folder { try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true) }
        self.folder = folder
        self.name = folder.map { $0 + "/notify" } ?? "@" + unique
        self.file = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let path = isAbstract ? [0] + Array(unique.utf8) : Array(self.name.utf8) + [0]
        guard path.count <= MemoryLayout.size(ofValue: address.sun_path) else { throw Broken() }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let size = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        let bound = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(self.file, $0, size) }
        }
        guard bound == 0 else { throw Broken() }
    }

    deinit {
        close(self.file)
        if let folder { try? FileManager.default.removeItem(atPath: folder) }
    }

    /// Returns the next datagram, or nil after the timeout.
    func next(within seconds: Double = 30) async -> String? {
        let file = self.file
        return await withCheckedContinuation { continuation in
            // This wait needs its own thread, because the code that sends the datagram runs on the threads of the tests.
            Thread.detachNewThread {
                var wanted = pollfd(fd: file, events: Int16(POLLIN), revents: 0)
                guard poll(&wanted, 1, Int32(seconds * 1000)) == 1 else { return continuation.resume(returning: nil) }
                var bytes = [UInt8](repeating: 0, count: 4096)
                let count = recv(file, &bytes, bytes.count, 0)
                continuation.resume(returning: count < 0 ? nil : String(decoding: bytes[..<count], as: UTF8.self))
            }
        }
    }
}
