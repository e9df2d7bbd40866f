import GRPC
import NIOCore
import TestSupport
import Testing

/// Tests that the messages are the same, however their bytes are split.
@Suite struct FramingTests {
    @Test(arguments: 0..<200) func whereverBytesAreCutTheSameMessagesComeOut(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let messages = (0..<Int.random(in: 0...20, using: &random)).map { _ in
            (0..<Int.random(in: 0...(Bool.random(using: &random) ? 10 : 5000), using: &random)).map { _ in
                UInt8.random(in: 0...255, using: &random)
            }
        }
        var bytes = ByteBuffer()
        for message in messages { bytes.writeImmutableBuffer(try MessageReader.framed(message)) }
        var reader = MessageReader(limit: 5000)
        var found: [[UInt8]] = []
        while bytes.readableBytes > 0 {
            let most = Bool.random(using: &random) ? 3 : 9000
            let length = Int.random(in: 0...min(most, bytes.readableBytes), using: &random)
            let piece = bytes.readSlice(length: length)
            reader.append(try #require(piece))
            // Sometimes several pieces arrive before the next read.
            if Bool.random(using: &random) { continue }
            while let message = try reader.next() { found.append(message) }
        }
        while let message = try reader.next() { found.append(message) }
        #expect(found == messages)
        #expect(reader.isEmpty)
    }

    @Test(arguments: 0..<500) func randomBytesAreMessagesOrAnErrorThatStays(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var reader = MessageReader(limit: 100)
        var taken = 0
        var given = 0
        for _ in 0..<50 {
            // The values are small, so that many random prefixes are valid.
            let piece = (0..<Int.random(in: 0...20, using: &random)).map { _ in UInt8.random(in: 0...1, using: &random)
            }
            given += piece.count
            reader.append(ByteBuffer(bytes: piece))
            do throws(GRPCError) {
                while let message = try reader.next() {
                    taken += 5 + message.count
                    #expect(message.count <= 100)
                }
            } catch {
                #expect(throws: GRPCError.self) { try reader.next() }
            }
            #expect(taken <= given)
        }
    }

    @Test func aMessageAboveTheLimitIsRefusedByItsLengthAlone() throws {
        var reader = MessageReader(limit: 4)
        reader.append(ByteBuffer(bytes: [0, 0, 0, 0, 4, 1, 2, 3, 4, 0, 0, 0, 0, 5]))
        let message = try reader.next()
        #expect(message == [1, 2, 3, 4])
        let error = #expect(throws: GRPCError.self) { try reader.next() }
        #expect(error?.code == .resourceExhausted)
    }

    @Test func aCompressedMessageIsNotRead() {
        var reader = MessageReader(limit: 4)
        reader.append(ByteBuffer(bytes: [1]))
        let error = #expect(throws: GRPCError.self) { try reader.next() }
        #expect(error?.code == .unimplemented)
    }

    @Test func timesAreReadAndWrittenInGRPCsUnits() {
        let times: [(String, TimeAmount)] = [
            ("1n", .nanoseconds(1)), ("20u", .microseconds(20)), ("300m", .milliseconds(300)), ("5S", .seconds(5)),
            ("7M", .minutes(7)), ("2H", .hours(2)), ("99999999H", .hours(365 * 24)),
        ]
        for (text, time) in times { #expect(CallTimeout.read(text) == time, "\(text)") }
        for text in ["", "S", "5", "5s", "-5S", "+5S", "123456789S", "5 S", "٣S"] {
            #expect(CallTimeout.read(text) == nil, "\(text)")
        }
        #expect(CallTimeout.text(.seconds(10)) == "10000000u")
        #expect(CallTimeout.text(.nanoseconds(100_000_001)) == "100001u")
        #expect(CallTimeout.text(.zero) == "1n")
    }

    @Test(arguments: ["", "plain", "100 %", "é\n\u{1F600}", "%41"]) func aTextComesBackAsItWas(text: String) {
        let encoded = CallStatus.encoded(text)
        #expect(encoded.utf8.allSatisfy { (0x20...0x7E).contains($0) })
        #expect(CallStatus.decoded(encoded) == text)
    }

    @Test func whatIsNotRightlyEncodedStays() {
        #expect(CallStatus.decoded("100%, %4, %zz %") == "100%, %4, %zz %")
    }
}
