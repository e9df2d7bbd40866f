import DNSCodec
import Testing

struct TruncationTests {
    @Test func whatFitsIsNotCut() throws {
        let message = Samples.large(count: 3)
        let decoded = try DNSMessage(decoding: message.encoded(limit: 512))
        #expect(decoded == message)
    }

    @Test func eachAnswerThatStaysHasItsHostsAddress() throws {
        var message = Samples.large(count: 30)
        message.authority = [DNSRecord(name: Samples.name("consul."), data: .ns(Samples.name("a.consul.")))]
        message.additional.reverse()
        let bytes = try message.encoded(limit: 512)
        let decoded = try DNSMessage(decoding: bytes)
        #expect(bytes.count <= 512)
        #expect(decoded.truncated)
        // An SRV record takes 38 bytes here, and its address 16.
        #expect(decoded.answers.count == 8)
        #expect(decoded.answers == Array(message.answers.prefix(8)))
        #expect(decoded.additional == Array(message.additional.reversed().prefix(8)))
        #expect(decoded.authority.isEmpty)
    }

    @Test func twoPlacesAtOneHostHaveItsAddressTwice() throws {
        var message = Samples.large(count: 30)
        for place in stride(from: 0, to: 30, by: 2) {
            guard case .srv(var location) = message.answers[place].data,
                case .srv(let next) = message.answers[place + 1].data
            else { continue }
            location.target = next.target
            message.answers[place].data = .srv(location)
            message.additional[place] = message.additional[place + 1]
        }
        let decoded = try DNSMessage(decoding: message.encoded(limit: 512))
        #expect(
            decoded.answers.count > 4 && decoded.additional == Array(message.additional.prefix(decoded.answers.count)))
    }

    @Test func anAliasGoesWithWhatItStandsFor() throws {
        var message = Samples.large(count: 30)
        message.additional = message.additional.enumerated().flatMap { number, address in
            let host = Samples.name("host-\(number).example.")
            return [
                DNSRecord(name: host, data: address.data), DNSRecord(name: address.name, data: .cname(host)),
                DNSRecord(name: address.name, data: .txt([Array("rack=1".utf8)])),
            ]
        }
        let decoded = try DNSMessage(decoding: message.encoded(limit: 512))
        #expect((3..<8).contains(decoded.answers.count))
        #expect(decoded.additional.count == 2 * decoded.answers.count)
        #expect(decoded.additional.allSatisfy { $0.data.type != .txt })
    }

    @Test func whatIsSaidBesidesGoesFirstAndWithoutTC() throws {
        var message = Samples.large(count: 6)
        let notes = message.additional.map {
            DNSRecord(name: $0.name, data: .txt([Array("consul-version=1.8.7".utf8)]))
        }
        message.additional = zip(message.additional, notes).flatMap { [$0, $1] }
        let decoded = try DNSMessage(decoding: message.encoded(limit: 512))
        #expect(decoded.answers == message.answers)
        #expect(decoded.additional.count(where: { $0.data.type == .a }) == 6)
        #expect((1..<6).contains(decoded.additional.count(where: { $0.data.type == .txt })))
        #expect(!decoded.truncated)
    }

    @Test func oneAnswerStandsWithoutAnAddressThatHasNoRoom() throws {
        var message = Samples.large(count: 2)
        let first = message.additional[0]
        message.additional = (0..<40).map { DNSRecord(name: first.name, data: .a([10, 0, 1, $0])) }
        let decoded = try DNSMessage(decoding: message.encoded(limit: 512))
        #expect(decoded.answers == [message.answers[0]] && decoded.truncated)
    }

    @Test func aChoiceIsNotMarkedUnlessNothingIsLeft() throws {
        var message = Samples.large(count: 30)
        let cut = try DNSMessage(decoding: message.encoded(limit: 512, marksChoice: false))
        #expect(cut.answers.count == 8 && !cut.truncated)
        message.answers = [
            DNSRecord(name: .root, data: .txt([[UInt8](repeating: 0, count: 255), [UInt8](repeating: 0, count: 255)]))
        ]
        let empty = try DNSMessage(decoding: message.encoded(limit: 512, marksChoice: false))
        #expect(empty.answers.isEmpty && empty.truncated)
    }

    @Test func noRecordThatHasRoomIsLeftOut() throws {
        let message = Samples.large(count: 30)
        let kept = try DNSMessage(decoding: message.encoded(limit: 512)).answers.count
        var oneMore = message
        oneMore.answers = Array(message.answers.prefix(kept + 1))
        oneMore.additional = Array(message.additional.prefix(kept + 1))
        #expect(try oneMore.encoded().count > 512)
    }

    @Test func anAuthorityRecordThatIsCutSetsTC() throws {
        var message = Samples.large(count: 0)
        message.authority = (0..<40).map { number in
            DNSRecord(name: .root, data: .ns(Samples.name("name-server-\(number).example.")))
        }
        let decoded = try DNSMessage(decoding: message.encoded(limit: 512))
        #expect(decoded.truncated)
        #expect((1..<40).contains(decoded.authority.count))
    }

    @Test func theOPTRecordAlwaysStays() throws {
        let edns = DNSExtension(payloadSize: 512, options: [DNSExtension.Option(code: 8, data: [0, 1, 0, 0])])
        let message = Samples.large(count: 200, with: edns)
        let bytes = try message.encoded(limit: 512)
        let decoded = try DNSMessage(decoding: bytes)
        #expect(bytes.count <= 512)
        #expect(decoded.extension == edns)
        #expect(decoded.truncated)
    }

    @Test func aTCPAnswerEndsAt65535Bytes() throws {
        let message = Samples.large(count: 3000)
        let bytes = try message.encoded(limit: .max)
        #expect(bytes.count <= 65_535)
        let decoded = try DNSMessage(decoding: bytes)
        #expect(decoded.answers.count < 3000 || decoded.additional.count < 3000)
    }

    @Test func limitsBelow512CountAs512() throws {
        let message = Samples.large(count: 3)
        #expect(try message.encoded(limit: 0) == message.encoded(limit: 512))
    }
}
