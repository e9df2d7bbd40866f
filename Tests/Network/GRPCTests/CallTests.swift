import GRPC
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// Tests our client with our server.
@Suite(.timeLimit(.minutes(1))) struct CallTests {
    @Test func aMessageGoesThereAndBack() async throws {
        try await withServer(["/test/echo": echo]) { _, port in
            for message: [UInt8] in [[1, 2, 3], [], [UInt8](repeating: 7, count: 4 * 1024 * 1024)] {
                let answer = try await client(port).ask("/test/echo", message)
                #expect(answer == message)
            }
        }
    }

    @Test func bothSidesTalkInTurn() async throws {
        try await withServer(["/test/echo": echo]) { _, port in
            try await client(port).call("/test/echo") { call in
                var random = SeededGenerator(seed: 1)
                for number in 0..<200 {
                    let length = Int.random(in: 0...(number % 20 == 0 ? 300_000 : 100), using: &random)
                    let message = [UInt8](repeating: UInt8(number), count: length)
                    try await call.send(message)
                    #expect(try await call.next() == message)
                }
                try await call.finish()
                #expect(try await call.next() == nil)
                await #expect(throws: GRPCError.self) { try await call.send([1]) }
            }
        }
    }

    @Test func whatAHandlerThrowsIsWhatTheClientSees() async throws {
        let methods: [String: GRPCServer.Handler] = [
            "/test/first": { _ throws(GRPCError) in throw .status(.notFound, "100 % of \"é\"\n are gone") },
            "/test/later": { call throws(GRPCError) in
                for number in 1...3 { try await call.send([UInt8(number)]) }
                throw .status(.aborted, "")
            },
        ]
        try await withServer(methods) { _, port in
            let error = await #expect(throws: GRPCError.self) { try await client(port).ask("/test/first", []) }
            #expect(error?.code == .notFound)
            #expect(error?.message == "100 % of \"é\"\n are gone")
            try await client(port).call("/test/later") { call in
                // Messages that were sent before the end of the call must not be lost.
                try await Task.sleep(for: .milliseconds(50))
                for number in 1...3 { #expect(try await call.next() == [UInt8(number)]) }
                let error = await #expect(throws: GRPCError.self) { try await call.next() }
                #expect(error?.code == .aborted)
            }
        }
    }

    @Test func anUnknownMethodIsUnimplemented() async throws {
        try await withServer(["/test/echo": echo]) { _, port in
            let error = await #expect(throws: GRPCError.self) { try await client(port).ask("/test/none", [1]) }
            #expect(error?.code == .unimplemented)
            #expect(error?.message.contains("/test/none") == true)
        }
    }

    @Test func aMessageAboveTheLimitIsRefusedOnEitherSide() async throws {
        var settings = GRPCServer.Settings()
        settings.requestMax = 1000
        let methods: [String: GRPCServer.Handler] = [
            "/test/echo": echo,
            "/test/large": { call throws(GRPCError) in try await call.send([UInt8](repeating: 1, count: 2000)) },
        ]
        try await withServer(methods, settings) { _, port in
            let long = [UInt8](repeating: 1, count: 1001)
            let error = await #expect(throws: GRPCError.self) { try await client(port).ask("/test/echo", long) }
            #expect(error?.code == .resourceExhausted)
            let other = await #expect(throws: GRPCError.self) {
                try await client(port, answerMax: 1999).ask("/test/large", [])
            }
            #expect(other?.code == .resourceExhausted)
            let answer = try await client(port, answerMax: 2000).ask("/test/large", [])
            #expect(answer.count == 2000)
        }
    }

    @Test func whatComesAlongIsFoundByItsName() async throws {
        let methods: [String: GRPCServer.Handler] = [
            "/test/token": { call throws(GRPCError) in
                try await call.send(Array((call.metadata("x-consul-token") ?? "none").utf8))
            }
        ]
        try await withServer(methods) { _, port in
            let token = try await client(port).ask("/test/token", [], metadata: [("x-consul-token", "secret")])
            #expect(token == Array("secret".utf8))
            #expect(try await client(port).ask("/test/token", []) == Array("none".utf8))
        }
    }

    // MARK: - Timeouts and cancellation

    @Test func aCallWithATimeoutEndsForBothInTime() async throws {
        let ended = Notes<Bool>()
        let sleep: GRPCServer.Handler = { _ throws(GRPCError) in
            ended.add((try? await Task.sleep(for: .seconds(50))) == nil)
        }
        try await withServer(["/test/sleep": sleep]) { _, port in
            let start = ContinuousClock.now
            let error = await #expect(throws: GRPCError.self) {
                try await client(port).ask("/test/sleep", [], timeout: .milliseconds(200))
            }
            #expect(error?.code == .deadlineExceeded)
            #expect(await ended.next() == true)
            #expect(ContinuousClock.now - start < .seconds(10))
        }
    }

    @Test func aCancelledTaskEndsItsCallForBoth() async throws {
        let notes = Notes<GRPCCode?>()
        let wait: GRPCServer.Handler = { call throws(GRPCError) in
            notes.add(nil)
            do throws(GRPCError) { _ = try await call.next() } catch { notes.add(error.code) }
        }
        try await withServer(["/test/wait": wait]) { _, port in
            let task = Task { try await client(port).call("/test/wait") { call in try await call.next() } }
            _ = await notes.next()
            task.cancel()
            let result = await task.result
            #expect(throws: GRPCError.self) { try result.get() }
            #expect(await notes.next() == .cancelled)
        }
    }

    @Test func aCallThatIsCancelledBeforeItBeganIsNotMade() async throws {
        try await withServer(["/test/echo": echo]) { _, port in
            let task = Task {
                try? await Task.sleep(for: .seconds(50))
                return try await client(port).ask("/test/echo", [1])
            }
            task.cancel()
            let result = await task.result
            #expect(throws: GRPCError.self) { try result.get() }
        }
    }

    @Test func aPortWithoutAListenerIsUnreachable() async throws {
        let port = try await withServer([:]) { _, port in port }
        let error = await #expect(throws: GRPCError.self) { try await client(port).ask("/test/echo", []) }
        guard case .unreachable = error else {
            Issue.record("\(String(describing: error))")
            return
        }
        #expect(error?.code == .unavailable)
    }

    @Test func aServerThatSaysNothingIsWaitedForAsLongAsTheCallMayTake() async throws {
        let silent = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let error = await #expect(throws: GRPCError.self) {
            try await client(silent.localAddress?.port ?? 0).ask("/test/echo", [], timeout: .milliseconds(200))
        }
        #expect(error?.code == .deadlineExceeded)
        try await silent.close()
    }

    // MARK: - Peers that do not read

    @Test func aClientThatDoesNotReadStopsTheServer() async throws {
        let sent = Count()
        let pour: GRPCServer.Handler = { call throws(GRPCError) in
            for number in 0..<500 {
                try await call.send([UInt8](repeating: UInt8(number % 256), count: 16_384))
                sent.add()
            }
        }
        try await withServer(["/test/pour": pour]) { _, port in
            try await client(port).call("/test/pour") { call in
                try await Task.sleep(for: .milliseconds(300))
                // Two flow control windows of 64 KiB, and the frames between them.
                #expect(sent.now <= 12)
                for number in 0..<500 { #expect(try await call.next()?.first == UInt8(number % 256)) }
                #expect(try await call.next() == nil)
            }
        }
        #expect(sent.now == 500)
    }

    @Test func aServerThatDoesNotReadStopsTheClient() async throws {
        let sent = Count()
        let rest: GRPCServer.Handler = { call throws(GRPCError) in
            try? await Task.sleep(for: .milliseconds(300))
            let before = sent.now
            while try await call.next() != nil {}
            try await call.send([UInt8(clamping: before)])
        }
        try await withServer(["/test/rest": rest]) { _, port in
            try await client(port).call("/test/rest") { call in
                for _ in 0..<500 {
                    try await call.send([UInt8](repeating: 1, count: 16_384))
                    sent.add()
                }
                try await call.finish()
                #expect(try await call.next()?.first ?? 255 <= 12)
            }
        }
    }
}
