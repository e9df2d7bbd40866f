import GRPC
import NIOCore
import NIOHPACK
import NIOHTTP2
import NIOPosix
import Testing

/// Tests clients other than ours, dead clients, and too many clients.
@Suite(.timeLimit(.minutes(1))) struct ServerTests {
    /// Returns the headers of a valid call with one of them changed. Nil removes the header.
    private func headers(_ name: String, _ value: String?) -> HPACKHeaders {
        HPACKHeaders(
            RawConnection.headers.compactMap { header in
                header.name == name ? value.map { (name, $0) } : (header.name, header.value)
            } + (name == "grpc-timeout" ? [(name, value ?? "")] : []))
    }

    @Test func whatIsNoCallOfGRPCIsToldSo() async throws {
        try await withServer(["/test/echo": echo]) { _, port in
            let raw = try await RawConnection(port: port)
            let good = try await raw.call(RawConnection.headers, [0, 0, 0, 0, 1, 9])
            #expect(good.first(name: ":status") == "200")
            #expect(good.first(name: "grpc-status") == "0")
            let bad: [(String, String?, String, String)] = [
                (":method", "GET", "405", "3"), ("content-type", "application/json", "415", "3"),
                ("content-type", "application/grpcx", "415", "3"), ("content-type", nil, "415", "3"),
                ("te", nil, "400", "3"), ("grpc-timeout", "soon", "200", "3"), (":path", "/", "200", "12"),
            ]
            for (name, value, status, code) in bad {
                let answer = try await raw.call(self.headers(name, value))
                #expect(answer.first(name: ":status") == status, "\(name) \(value ?? "")")
                #expect(answer.first(name: "grpc-status") == code, "\(name) \(value ?? "")")
                #expect(answer.first(name: "grpc-message")?.isEmpty == false)
            }
            try await raw.channel.close()
        }
    }

    @Test func aCompressedMessageIsAnsweredWithWhatIsRead() async throws {
        try await withServer(["/test/echo": echo]) { _, port in
            let raw = try await RawConnection(port: port)
            // The client has more to send, so the server must tell it to stop.
            let answer = try await raw.call(RawConnection.headers, [1, 0, 0, 0, 1, 9], isLast: false)
            #expect(answer.first(name: "grpc-status") == "12")
            #expect(answer.first(name: "grpc-accept-encoding") == "identity")
            let cut = try await raw.call(RawConnection.headers, [0, 0, 0, 0, 2, 9])
            #expect(cut.first(name: "grpc-status") == "13")
            try await raw.channel.close()
        }
    }

    @Test func aClientThatIsGoneEndsItsCalls() async throws {
        let notes = Notes<GRPCCode?>()
        let wait: GRPCServer.Handler = { call throws(GRPCError) in
            _ = try await call.next()
            notes.add(nil)
            do throws(GRPCError) { _ = try await call.next() } catch { notes.add(error.code) }
        }
        try await withServer(["/test/echo": wait]) { _, port in
            let raw = try await RawConnection(port: port)
            let call = Task { try await raw.call(RawConnection.headers, [0, 0, 0, 0, 0], isLast: false) }
            _ = await notes.next()
            try await raw.channel.close()
            #expect(await notes.next() == .cancelled)
            _ = await call.result
        }
    }

    @Test func whoeverAnswersMayBeSilentAndWhoeverDoesNotIsGone() async throws {
        var settings = GRPCServer.Settings()
        settings.silenceMax = .milliseconds(50)
        settings.answerMax = .milliseconds(300)
        try await withServer(["/test/echo": echo], settings) { _, port in
            // This client reads bytes and sends none, like a host whose network cable was cut.
            let dead = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .connect(host: "127.0.0.1", port: port).get()
            try await client(port).call("/test/echo") { call in
                try await call.send([1])
                #expect(try await call.next() == [1])
                try await dead.closeFuture.get()
                try await Task.sleep(for: .milliseconds(500))
                try await call.send([2])
                #expect(try await call.next() == [2])
            }
        }
    }

    @Test func aFloodOfPingsEndsTheConnection() async throws {
        try await withServer(["/test/echo": echo]) { _, port in
            let raw = try await RawConnection(port: port)
            try await raw.channel.eventLoop.submit {}.get()
            for number in 0..<300 {
                let frame = HTTP2Frame(
                    streamID: .rootStream, payload: .ping(HTTP2PingData(withInteger: UInt64(number)), ack: false))
                raw.channel.writeAndFlush(frame, promise: nil)
            }
            try await raw.channel.closeFuture.get()
            #expect(try await client(port).ask("/test/echo", [1]) == [1])
        }
    }

    @Test func oneConnectionTooManyIsTurnedAway() async throws {
        var settings = GRPCServer.Settings()
        settings.connectionsMax = 1
        try await withServer(["/test/echo": echo], settings) { _, port in
            try await client(port).call("/test/echo") { call in
                try await call.send([1])
                #expect(try await call.next() == [1])
                let error = await #expect(throws: GRPCError.self) { try await client(port).ask("/test/echo", [1]) }
                #expect(error?.code == .unavailable)
                try await call.send([2])
                #expect(try await call.next() == [2])
            }
        }
    }

    // MARK: - Shutdown

    @Test func callsThatEndInTimeAreNotCutOff() async throws {
        let notes = Notes<Void>()
        let work: GRPCServer.Handler = { call throws(GRPCError) in
            notes.add(())
            try? await Task.sleep(for: .milliseconds(200))
            try await call.send([5])
        }
        try await withServer(["/test/work": work]) { server, port in
            async let answer = client(port).ask("/test/work", [])
            _ = await notes.next()
            // The stop ends with the last call.
            await server.stop(within: .hours(1))
            let found = try await answer
            #expect(found == [5])
            await #expect(throws: GRPCError.self) { try await client(port).ask("/test/work", []) }
        }
    }

    @Test func whatDoesNotEndInTimeIsCutOff() async throws {
        try await withServer(["/test/echo": echo]) { server, port in
            try await client(port).call("/test/echo") { call in
                try await call.send([1])
                #expect(try await call.next() == [1])
                await server.stop(within: .milliseconds(100))
                let error = await #expect(throws: GRPCError.self) { try await call.next() }
                #expect(error?.code == .unavailable)
            }
        }
    }

    @Test func aSocketInTheFileSystemIsListenedOnAgainAfterACrash() async throws {
        let path = "/tmp/serai-grpc-\(UInt32.random(in: 0...UInt32.max))"
        let address = try SocketAddress(unixDomainSocketPath: path)
        let group = MultiThreadedEventLoopGroup.singleton
        // The socket file remains after the close, as after a killed process.
        try await ServerBootstrap(group: group).bind(unixDomainSocketPath: path).get().close()
        try await withServer([:]) { server, _ in
            try await server.listen(on: address, group: group)
            try await ClientBootstrap(group: group).connect(unixDomainSocketPath: path).get().close()
        }
    }
}
