import DNSCodec
import TestSupport
import Testing
import Units

/// Tests that the decoder never traps, and that a decoded message can be encoded and decoded again.
struct FuzzTests {
    /// Decodes the bytes. If that succeeds, encoding and decoding the message again must give the same message.
    private func checkRoundTrip(_ bytes: [UInt8]) throws -> Bool {
        guard let message = try? DNSMessage(decoding: bytes) else { return false }
        let written: [UInt8]
        do {
            written = try message.encoded()
        } catch {
            // This is the only case in which the decoder accepts more than the encoder.
            if error == .valueTooLarge(field: "OPT options") { return true }
            throw error
        }
        let again = try DNSMessage(decoding: written)
        if again.truncated && !message.truncated {
            #expect(again.answers == Array(message.answers.prefix(again.answers.count)))
        } else {
            #expect(again == message)
        }
        return true
    }

    @Test(arguments: scaled(seeds: 0..<8))
    func randomBytesNeverTrap(_ seed: Int) throws {
        var numbers = SplitMix64(seed: UInt64(seed))
        for _ in 0..<1500 {
            let length = Int.random(in: 0...96, using: &numbers)
            var bytes = (0..<length).map { _ in UInt8.random(in: .min ... .max, using: &numbers) }
            // The counts are small, so that the decoder gets beyond the first question.
            for position in [4, 6, 8, 10] where position < length { bytes[position] = 0 }
            for position in [5, 7, 9, 11] where position < length { bytes[position] &= 3 }
            _ = try self.checkRoundTrip(bytes)
        }
    }

    @Test(arguments: scaled(seeds: 0..<8))
    func mutatedMessagesNeverTrap(_ seed: Int) throws {
        var numbers = SplitMix64(seed: UInt64(1000 + seed))
        let samples = try [Samples.query.encoded(), Samples.everything.encoded(), Samples.large(count: 6).encoded()]
        var understood = 0
        for round in 0..<1500 {
            var bytes = samples[round % samples.count]
            for _ in 0..<Int.random(in: 1...4, using: &numbers) {
                let position = Int.random(in: 0..<bytes.count, using: &numbers)
                switch Int.random(in: 0..<5, using: &numbers) {
                case 0: bytes[position] = UInt8.random(in: .min ... .max, using: &numbers)
                case 1: bytes[position] ^= 1 << UInt8.random(in: 0..<8, using: &numbers)
                case 2: bytes[position] = 0xC0 | UInt8.random(in: 0..<2, using: &numbers)
                case 3: bytes.remove(at: position)
                default: bytes.insert(UInt8.random(in: .min ... .max, using: &numbers), at: position)
                }
                if bytes.isEmpty { bytes = [0] }
            }
            if try self.checkRoundTrip(bytes) { understood += 1 }
        }
        // Otherwise the mutations would have tested only the first check.
        #expect(understood > 50)
    }

    @Test(arguments: scaled(seeds: 0..<4))
    func randomMessagesSurviveTheRoundTripAtEveryLimit(_ seed: Int) throws {
        var numbers = SplitMix64(seed: UInt64(2000 + seed))
        for _ in 0..<200 {
            let message = self.randomMessage(&numbers)
            #expect(try DNSMessage(decoding: message.encoded()) == message)
            let limit = Int.random(in: 512...1500, using: &numbers)
            let cut = try message.encoded(limit: limit)
            #expect(cut.count <= limit)
            let decoded = try DNSMessage(decoding: cut)
            #expect(decoded.answers == Array(message.answers.prefix(decoded.answers.count)))
            #expect(decoded.authority == Array(message.authority.prefix(decoded.authority.count)))
            // The additional records may be in another order, and each may occur at most as often as in the original.
            var left = message.additional
            for record in decoded.additional { left.remove(at: try #require(left.firstIndex(of: record))) }
            let required = message.answers.count + message.authority.count
            #expect(decoded.truncated == (decoded.answers.count + decoded.authority.count < required))
        }
    }

    private func randomName(_ numbers: inout SplitMix64) -> DNSName {
        // There are only a few different labels, so that names have common suffixes.
        let labels = (0..<Int.random(in: 0...5, using: &numbers)).map { _ in
            Array(["web", "DB", "node", "dc1", "consul", "x.y"].randomElement(using: &numbers)?.utf8 ?? "a".utf8)
        }
        return (try? DNSName(labels: labels)) ?? .root
    }

    private func randomRecord(_ numbers: inout SplitMix64) -> DNSRecord {
        func bytes(_ count: Int, _ numbers: inout SplitMix64) -> [UInt8] {
            (0..<count).map { _ in UInt8.random(in: .min ... .max, using: &numbers) }
        }
        let data: DNSRecordData
        switch Int.random(in: 0..<7, using: &numbers) {
        case 0: data = .a(bytes(4, &numbers))
        case 1: data = .aaaa(bytes(16, &numbers))
        case 2: data = .cname(self.randomName(&numbers))
        case 3: data = .ptr(self.randomName(&numbers))
        case 4: data = .txt([bytes(Int.random(in: 0...20, using: &numbers), &numbers)])
        case 5:
            data = .srv(
                DNSServiceLocation(
                    priority: 1, weight: UInt16.random(in: 0...9, using: &numbers), port: 80,
                    target: self.randomName(&numbers)))
        default: data = .other(DNSRecordType(rawValue: 700), bytes(Int.random(in: 0...40, using: &numbers), &numbers))
        }
        return DNSRecord(
            name: self.randomName(&numbers), timeToLive: UInt32.random(in: 0...9, using: &numbers), data: data)
    }

    private func randomMessage(_ numbers: inout SplitMix64) -> DNSMessage {
        var message = DNSMessage(id: UInt16.random(in: .min ... .max, using: &numbers), isResponse: true)
        message.questions = [DNSQuestion(name: self.randomName(&numbers), type: .any)]
        for _ in 0..<Int.random(in: 0...20, using: &numbers) { message.answers.append(self.randomRecord(&numbers)) }
        for _ in 0..<Int.random(in: 0...3, using: &numbers) { message.authority.append(self.randomRecord(&numbers)) }
        for _ in 0..<Int.random(in: 0...20, using: &numbers) { message.additional.append(self.randomRecord(&numbers)) }
        if Bool.random(using: &numbers) { message.extension = DNSExtension(payloadSize: 1232) }
        return message
    }
}
