import Audit
import JSON
import Testing
import Units

/// The lines and their chain, without files.
@Suite struct AuditChainTests {
    private static let time: UInt64 = 1_800_000_000_123_456_789

    private static func event(_ resource: String, _ outcome: AuditEvent.Outcome = .done) -> AuditEvent {
        var event = AuditEvent(.http, outcome, action: "PUT /v1/kv/", resource: resource)
        (event.address, event.accessor, event.status, event.index) = ("10.0.0.7", "a1", 200, 7)
        return event
    }

    /// So many lines without their newlines.
    private static func lines(_ count: Int) -> [[UInt8]] {
        var chain = AuditChain()
        return (1...count).map {
            Array(chain.line(.request(Self.event("k\($0)")), at: Self.time, node: "n1").dropLast())
        }
    }

    private static func verify(_ lines: [[UInt8]], expected: String? = nil) -> AuditVerifier {
        var verifier = AuditVerifier(expected: expected)
        verifier.begin(file: "f")
        for line in lines { verifier.add(line[...]) }
        verifier.end()
        return verifier
    }

    private static func findings(_ lines: [[UInt8]]) -> [String] {
        Self.verify(lines).findings.map { "\($0.line) \($0.text)" }
    }

    @Test func aLineNamesWhoDidWhatAndEndsWithTheHashOfAllBeforeIt() throws {
        var chain = AuditChain()
        let first = chain.line(.request(Self.event("a\"\n\u{202E}é")), at: Self.time, node: "n1")
        let text = String(decoding: first, as: UTF8.self)
        let hashed =
            #"{"number":1,"time":"2027-01-15T08:00:00.123456Z","node":"n1","event":"request","interface":"http","#
            + #""outcome":"done","action":"PUT /v1/kv/","resource":"a\"\u000a\u202eé","accessor":"a1","#
            + #""address":"10.0.0.7","status":200,"index":7,"previous":"\#(AuditChain.beginning)""#
        #expect(text == hashed + ",\"hash\":\"\(AuditChain.hash(of: hashed.utf8))\"}\n")
        #expect(try JSONValue.parse(text).fields["resource"]?.text == "a\"\n\u{202E}é")
        let hash = chain.hash
        let second = chain.line(.closed, at: Self.time, node: "n1")
        #expect(String(decoding: second, as: UTF8.self).contains("\"previous\":\"\(hash)\""))
    }

    @Test func noLineIsLongerThanTheRoomThatIsReservedForIt() throws {
        for text in [String(repeating: "\u{1}", count: 5_000), String(repeating: "😀", count: 5_000)] {
            var event = AuditEvent(.http, .unknown, action: text, resource: text)
            (event.accessor, event.method, event.address, event.agent) = (text, text, text, text)
            (event.status, event.index) = (.max, .max)
            var chain = AuditChain(number: .max - 1)
            let line = chain.line(.request(event, count: .max, since: .max), at: .max, node: text)
            #expect(line.count <= AuditChain.lineMax)
            #expect(try JSONValue.parse(Array(line)).fields["resource"]?.text?.hasSuffix("…") == true)
        }
    }

    @Test func linesThatNobodyTouchedAreIntactFromAnyPointOn() {
        let lines = Self.lines(9)
        #expect(Self.findings(lines).isEmpty)
        let rest = Self.verify(Array(lines[4...]))
        #expect(rest.isIntact && rest.first?.number == 5 && rest.last?.number == 9 && rest.remarks.count == 1)
    }

    @Test func aChangedLineIsFound() {
        var lines = Self.lines(5)
        lines[2] = Array(String(decoding: lines[2], as: UTF8.self).replacing("k3", with: "k4").utf8)
        #expect(Self.findings(lines) == ["3 line number 3 was changed"])
    }

    @Test func aLineThatWasReplacedWithAValidOneIsFound() {
        var lines = Self.lines(5)
        let hash = Self.verify(Array(lines[...1])).last?.hash ?? ""
        var forger = AuditChain(number: 2, hash: hash)
        lines[2] = Array(forger.line(.request(Self.event("other")), at: Self.time, node: "n1").dropLast())
        #expect(
            Self.findings(lines)
                == ["4 line number 3 or this one was replaced: this line has the hash of another line before it"])
    }

    @Test func removedMovedAndRepeatedLinesAreFound() {
        var lines = Self.lines(9)
        lines.remove(at: 3)
        #expect(Self.findings(lines) == ["4 line number 4 is missing before this one"])
        lines.remove(at: 3)
        #expect(Self.findings(lines) == ["4 the lines with numbers 4 to 5 are missing before this one"])
        lines = Self.lines(9)
        lines.swapAt(3, 4)
        #expect(Self.findings(lines) == ["5 line number 4 stands after line number 5"])
        lines = Self.lines(5)
        lines.insert(lines[1], at: 4)
        #expect(Self.findings(lines) == ["5 line number 2 appears again, after line number 4"])
    }

    @Test func aLineOfSomethingElseIsFound() {
        var lines = Self.lines(3)
        lines.insert(Array("{\"number\":2}".utf8), at: 1)
        #expect(Self.findings(lines) == ["2 this is not a line of an audit file, or it was changed"])
    }

    @Test func anEndThatIsMissingShowsOnlyToWhoKnowsALaterHash() {
        let lines = Self.lines(5)
        let known = Self.verify(lines).last?.hash
        #expect(Self.verify(lines, expected: known).isIntact)
        #expect(Self.verify(lines.dropLast(), expected: nil).isIntact)
        #expect(!Self.verify(lines.dropLast(), expected: known).isIntact)
    }

    @Test func anIncompleteLineIsNoForgeryIfTheNextOneExplainsIt() {
        var chain = AuditChain()
        var lines = [Array(chain.line(.opened(torn: 0), at: Self.time, node: "n1").dropLast())]
        lines.append(Array("{\"number\":2,\"ti".utf8))
        lines.append(Array(chain.line(.opened(torn: 15), at: Self.time, node: "n1").dropLast()))
        let whole = Self.verify(lines)
        #expect(whole.isIntact && whole.remarks.map(\.line) == [2])
        lines[1].append(0x20)
        #expect(!Self.verify(lines).isIntact)
        var open = AuditVerifier()
        open.add(lines[0][...])
        open.end(torn: lines[1][...])
        #expect(open.isIntact && open.remarks.count == 1)
    }

    @Test func aFloodOfTheSameRefusalHasOneLineAtOnceAndOneAMinute() {
        var repeats = AuditRepeats()
        let start = Instant.start
        var refused = Self.event("secret", .refused)
        var news: [Bool] = []
        for index in 0...5_000 {
            refused.index = UInt64(index)
            news.append(repeats.isNews(refused, at: start, time: UInt64(index)))
        }
        #expect(news.first == true && !news.dropFirst().contains(true))
        let isOtherNews = repeats.isNews(Self.event("other", .refused), at: start, time: 3)
        let early = repeats.due(at: start)
        #expect(isOtherNews && early.isEmpty)
        let later = start + AuditRepeats.period
        refused.index = 0
        let counted = repeats.due(at: later)
        #expect(counted == [.request(refused, count: 5_000, since: 1)])
        let isNews = repeats.isNews(refused, at: later, time: 4)
        let last = repeats.due(at: later, isLast: true)
        #expect(!isNews && last == [.request(refused, count: 1, since: 4)])
        #expect(repeats.next == nil)
    }

    @Test func aFloodKeepsNoLongNamesAndHidesNoOtherSender() {
        var repeats = AuditRepeats()
        let long = String(repeating: "x", count: 60_000)
        let news = ["a", "b"].map { repeats.isNews(Self.event(long + $0, .refused), at: .start, time: 1) }
        #expect(news == [true, false])
        for number in 0..<3_000 { _ = repeats.isNews(Self.event("k\(number)", .refused), at: .start, time: 1) }
        var other = Self.event("secret", .refused)
        other.address = "192.0.2.77"
        let isNews = repeats.isNews(other, at: .start, time: 1)
        #expect(isNews)
    }

    @Test func refusalsOfManyKindsCantFillTheFileEither() {
        var repeats = AuditRepeats()
        let news = (0..<9_000).filter { repeats.isNews(Self.event("k\($0)", .refused), at: Instant.start, time: 1) }
        #expect(news.count == AuditRepeats.entriesMax + 1)
        let rest = repeats.due(at: Instant.start + AuditRepeats.period)
        #expect(rest == [.request(AuditEvent(.http, .refused, action: "others"), count: 9_000 - news.count, since: 1)])
    }
}
