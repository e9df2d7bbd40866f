import FoundationEssentials
import Protocol
import SwiftProtobuf
import TestSupport
import Testing
import Transport

/// `wireBytes` and `init(wire:)` must agree with SwiftProtobuf, which released versions use for the same bytes.
@Suite struct WireCodingTests {
    private var random = SeededGenerator(seed: 24)

    private mutating func below(_ limit: Int) -> Int { .random(in: 0..<limit, using: &self.random) }
    private mutating func number() -> UInt64 { UInt64.random(in: 0 ... .max, using: &self.random) >> self.below(70) }
    private mutating func text() -> String { ["", "a", "a text of more than fifteen bytes", "é", "\0"][self.below(5)] }

    /// Many lengths are near 128 and 16,384, where a length needs one more byte.
    private mutating func data() -> Data {
        let count = [0, 1, 14, 15, 90 + self.below(50), 1000 + self.below(50), 16_340 + self.below(50)][self.below(7)]
        return Data(repeating: UInt8(self.below(256)), count: count)
    }

    private mutating func command(depth: Int) -> LogCommand {
        var command = LogCommand()
        switch self.below(7) {
        case 0: command.kvDelete.key = self.data()
        case 1: command.sessionDestroy.ids = [self.text(), self.text()]
        case 2: command.register.node.meta = [self.text(): self.text()]
        case 3 where depth < 3: command.batch.commands = (0..<self.below(3)).map { _ in self.command(depth: depth + 1) }
        case 4: command.kvPut.mode = .UNRECOGNIZED([-1, 9][self.below(2)])
        default:
            (command.kvPut.key, command.kvPut.value) = (self.data(), self.data())
            (command.kvPut.flags, command.kvPut.session) = (self.number(), self.text())
            command.kvPut.mode = LogPutMode.allCases[self.below(4)]
        }
        return command
    }

    private mutating func envelope() -> LogEnvelope {
        var envelope = LogEnvelope()
        (envelope.format, envelope.identity) = (UInt32(truncatingIfNeeded: self.number()), self.text())
        (envelope.wallTimeNs, envelope.client, envelope.sequence) = (self.number(), self.number(), self.number())
        envelope.command = self.command(depth: 0)
        return envelope
    }

    private mutating func frame() -> PeerFrame {
        var frame = PeerFrame()
        frame.call = self.number()
        var header = PeerHeader()
        (header.name, header.value) = (self.text(), self.text())
        switch self.below(10) {
        case 0: frame.request.propose.envelope = self.envelope()
        case 1: (frame.request.http.headers, frame.request.http.body) = ([header, PeerHeader()], self.data())
        case 2: frame.request.leaseReport.nodeIds = [self.number(), self.number()]
        case 3: (frame.response.result.ok, frame.response.result.index) = (self.below(2) == 0, self.number())
        case 4: (frame.response.http.headers, frame.response.http.body) = ([header], self.data())
        case 5: frame.response.status.coordinate.vector = [0.5, -1]
        case 6: (frame.response.ack.history, frame.response.ack.servers) = (self.number(), [self.text(), self.text()])
        case 7:
            frame.request.leaseKeep.coordinate.vector = (0..<self.below(20)).map { _ in Double(self.number()) }
            frame.request.leaseKeep.coordinate.height = -Double(self.number())
        default: frame.raft = RaftWire.encode(WireSamples.message(&self.random))
        }
        return frame
    }

    /// Changes, inserts, cuts or repeats some bytes. Most tags and lengths are near the beginning.
    private mutating func changed(_ bytes: [UInt8]) -> [UInt8] {
        var bytes = bytes
        for _ in 0...self.below(3) where !bytes.isEmpty {
            let place = self.below(min(bytes.count, self.below(2) == 0 ? 60 : .max))
            switch self.below(5) {
            case 0: bytes[place] = UInt8(self.below(256))
            case 1: bytes[place] ^= 1 << self.below(8)
            case 2:
                bytes.insert(
                    contentsOf: [UInt8](repeating: [0x80, 0xFF][self.below(2)], count: 1 + self.below(10)), at: place)
            case 3: bytes.removeLast(bytes.count - place)
            default: bytes += bytes
            }
        }
        return bytes
    }

    @Test mutating func messagesAreWrittenAndReadAlike() throws {
        for _ in 0..<scaled(3000) {
            let (envelope, frame) = (self.envelope(), self.frame())
            let bytes: [UInt8] = try envelope.serializedBytes()
            #expect(envelope.wireBytes == bytes)
            #expect(try bytes.withUnsafeBytes { try LogEnvelope(wire: $0) } == envelope)
            #expect(try frame.request.wireBytes == frame.request.serializedBytes() as [UInt8])
            #expect(try frame.response.wireBytes == frame.response.serializedBytes() as [UInt8])
            #expect(try frame.raft.wireBytes == frame.raft.serializedBytes() as [UInt8])
            let framed: [UInt8] = try frame.serializedBytes()
            #expect(try framed.withUnsafeBytes { try PeerFrame(wire: $0) } == frame)
        }
    }

    @Test mutating func changedBytesAreReadOrRefusedAlike() throws {
        var (read, refused) = (0, 0)
        for _ in 0..<scaled(15_000) {
            let entry = self.changed(try self.envelope().serializedBytes())
            let envelope = try? entry.withUnsafeBytes { try LogEnvelope(wire: $0) }
            #expect(envelope == (try? LogEnvelope(serializedBytes: entry)), "\(entry.prefix(80))")
            if let envelope {
                read += 1
                // Unknown fields stay.
                #expect(envelope.wireBytes?.count == (try envelope.serializedBytes() as [UInt8]).count)
            } else {
                refused += 1
            }
            let bytes = self.changed(try self.frame().serializedBytes())
            let ours = try? bytes.withUnsafeBytes { try PeerFrame(wire: $0) }
            // As text, because a changed number may be NaN.
            let theirs = try? PeerFrame(serializedBytes: bytes)
            #expect(ours == theirs || ours?.textFormatString() == theirs?.textFormatString(), "\(bytes.prefix(80))")
        }
        #expect(read > scaled(1000) && refused > scaled(1000), "\(read) read, \(refused) refused")
    }

    @Test(arguments: [5, 20, 60]) func deepBatchesMeetTheSameLimit(depth: Int) throws {
        var envelope = LogEnvelope()
        for _ in 0..<depth {
            var outer = LogCommand()
            outer.batch.commands = [envelope.command]
            envelope.command = outer
        }
        let bytes = try #require(envelope.wireBytes)
        #expect((try? bytes.withUnsafeBytes { try LogEnvelope(wire: $0) }) == (depth < 50 ? envelope : nil))
    }
}
