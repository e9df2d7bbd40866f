import TestSupport
import Testing
import WebClient

/// The result of reading a reply in pieces that end at `cuts`.
struct Reading: Equatable, CustomStringConvertible {
    var status = ""
    var headers = HeaderFields()
    var body: [UInt8] = []
    /// `end`, `closed` if the end of the connection ends the body, or the error.
    var ending = ""

    init(_ reply: [UInt8], cuts: [Int] = [], answering method: String = "GET", limits: ReplyLimits = ReplyLimits()) {
        var reader = ReplyReader(answering: method, limits: limits)
        var pieces: [ArraySlice<UInt8>] = []
        var start = 0
        for cut in cuts.sorted() {
            pieces.append(reply[start..<cut])
            start = cut
        }
        pieces.append(reply[start...])
        do throws(WebError) {
            for piece in pieces where try self.read(piece, &reader) { return }
            try reader.finish()
            self.ending = "closed"
        } catch {
            self.ending = error.description
        }
    }

    /// Returns true at the end of the reply.
    private mutating func read(_ piece: ArraySlice<UInt8>, _ reader: inout ReplyReader) throws(WebError) -> Bool {
        var input = piece
        while let event = try reader.next(&input) {
            switch event {
            case .head(let head):
                self.status = head.status.text
                self.headers = head.headers
            case .body(let bytes): self.body += bytes
            case .end:
                self.ending = "end"
                return true
            }
        }
        return false
    }

    var description: String { "\(self.status)|\(String(decoding: self.body, as: UTF8.self))|\(self.ending)" }
}

/// Each reply with the expected status, body and ending.
private let untidyReplies: [(reply: String, expected: String)] = [
    ("HTTP/1.1 200 OK\n\nfine\n", "200 OK|fine\n|closed"),
    ("HTTP/1.1 200 OK\r\nContent-Length: 4\r\nContent-Length: 4\r\n\r\nfine", "200 OK|fine|end"),
    ("HTTP/1.1 200 OK\r\nContent-Length: 4, 4\r\n\r\nfine", "200 OK|fine|end"),
    ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nfine", "200 OK|fine|unexpected EOF"),
    ("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfine and more", "200 OK|fine|end"),
    ("HTTP/1.1 200\r\n\r\n", "200||closed"),
    ("HTTP/1.1 200 \r\n\r\n", "200 ||closed"),
    ("HTTP/1.1   200  All  well\r\n\r\n", "200  All  well||closed"),
    ("HTTP/1.0 200 OK\r\n\r\nfine", "200 OK|fine|closed"),
    ("HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nfine", "200 OK|fine|closed"),
    ("HTTP/1.1 200 OK\r\nCONTENT-length :  4\t \r\r\n\r\r\nfine", "200 OK|fine|end"),
    ("HTTP/1.1 200 OK\r\nX: 1\r\n \r\nContent-Length:\r\n\t4\r\n\r\nfine", "200 OK|fine|end"),
    ("HTTP/1.1 200 OK\r\n: nobody\r\nContent-Length: 4\r\n\r\nfine", "200 OK|fine|end"),
    ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\nLink: x\n\nHTTP/1.1 204 Done\r\n\r\n", "204 Done||end"),
    ("HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\nabc", "101 Switching Protocols||end"),
    ("HTTP/1.1 204 Nothing\r\nContent-Length: 4\r\n\r\nfine", "204 Nothing||end"),
    ("HTTP/1.1 304 Same\r\nContent-Length: 4\r\n\r\n", "304 Same||end"),
    ("HTTP/1.1 200 OK\r\nTransfer-Encoding: identity\r\nContent-Length: 4\r\n\r\nfine", "200 OK|fine|end"),
    (
        "HTTP/1.1 200 OK\r\nContent-Length: 1\r\ntransfer-encoding: Chunked\r\n\r\n2;a=\"b\"\r\nfi\r\n 002 \nne\n0\n\n",
        "200 OK|fine|end"
    ),
    ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n4\nfine\n0\nSum: 1\n and 2\n\nmore", "200 OK|fine|end"),
    ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n4\nfine\n0\n", "200 OK|fine|closed"),
    ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n4\nfine\n", "200 OK|fine|unexpected EOF"),
    ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n4\nfine!\n0\n\n", "200 OK|fine|malformed chunked encoding"),
    ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\nfine\n", "200 OK||invalid byte in chunk length"),
    ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n\n", "200 OK||empty hex number for chunk length"),
    (
        "HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n8000000000000000\nfine",
        "200 OK||http chunk length too large"
    ),
    ("HTTP/1.1 200 OK\nContent-Length: \nX(a)/b: c\nGrüße: c\n{\"status\": \"ok\"}\n\nfine", "200 OK|fine|closed"),
    ("", "||EOF"),
    ("HTTP/1.1 200 OK\r\nContent-", "||unexpected EOF"),
    (
        "HTTP/1.1 200 OK\nContent-Length: 4\nContent-Length: 5\n\nfine",
        "||http: message cannot contain multiple Content-Length headers; got [\"4\" \"5\"]"
    ),
    ("HTTP/1.1 200 OK\nContent-Length: -4\n\nfine", "||bad Content-Length \"-4\""),
    ("HTTP/1.1 200 OK\nContent-Length: 99999999999999999999\n\n", "||bad Content-Length \"99999999999999999999\""),
    ("HTTP/1.1 200 OK\nTransfer-Encoding: gzip\n\n", "||unsupported transfer encoding: \"gzip\""),
    ("HTTP/1.1 200 OK\nnonsense\n\n", "||malformed MIME header line: \"nonsense\""),
    ("HTTP/1.1 200 OK\n X: 1\n\n", "||malformed MIME header initial line: \" X: 1\""),
    ("HTTP/1.1 20 OK\n\n", "||malformed HTTP status code \"20\""),
    ("HTTP/2 200 OK\n\n", "||malformed HTTP version \"HTTP/2\""),
    ("SSH-2.0-x\u{7}\r\n", "||malformed HTTP response \"SSH-2.0-x\\x07\""),
]

@Suite("Replies as servers send them") struct ReplyReaderTests {
    @Test("Each comes to what Go's client makes of it, or to more", arguments: untidyReplies)
    func untidy(reply: String, expected: String) {
        #expect(Reading(Array(reply.utf8)).description == expected)
    }

    @Test func anAnswerToHEADHasNoBody() {
        let reply = Array("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n".utf8)
        #expect(Reading(reply, answering: "HEAD").description == "200 OK||end")
    }

    @Test func bytesThatAreNoUTF8AreLatin1() {
        let reply = Array("HTTP/1.1 200 caf".utf8) + [0xE9, 0x0A] + Array("X: ".utf8) + [0xFC] + Array("\n\n".utf8)
        let found = Reading(reply)
        #expect(found.status == "200 café")
        #expect(found.headers.first(name: "x") == "ü")
    }

    @Test func aFieldGoesOnInTheNextLine() {
        let found = Reading(Array("HTTP/1.1 200 OK\nA: 1\n  2\n\t3\nB:\n4: 5\n\n".utf8))
        #expect(found.headers == HeaderFields(["A": "1 2 3", "B": "", "4": "5"]))
    }

    @Test func nothingGrowsBeyondItsLimit() {
        var limits = ReplyLimits()
        limits.headBytes = 1000
        limits.fields = 10
        limits.chunkLine = 100
        func ending(_ text: String) -> String { Reading(Array(text.utf8), limits: limits).ending }
        let long = String(repeating: "x", count: 1000)
        #expect(ending(long + "x") == "the response's header exceeds 1000 bytes")
        #expect(ending("HTTP/1.1 200 OK\nX: \(long)\n\n") == "the response's header exceeds 1000 bytes")
        let lines = String(repeating: "X: \(long.prefix(100))\n", count: 9)
        #expect(ending("HTTP/1.1 200 OK\n\(lines)\n") == "closed")
        #expect(ending("HTTP/1.1 200 OK\n\(lines)\(lines)\n") == "the response's header exceeds 1000 bytes")
        let fields = String(repeating: "X:\n", count: 11)
        #expect(ending("HTTP/1.1 200 OK\n\(fields)\n") == "the response's header has more than 10 fields")
        let chunked = "HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n"
        #expect(ending(chunked + "1;\(long)") == "header line too long")
        #expect(ending(chunked + "0\n" + lines + lines) == "the response's header exceeds 1000 bytes")
        let interim = String(repeating: "HTTP/1.1 102 Wait\n\n", count: 6)
        #expect(ending(interim) == "too many 1xx informational responses")
    }

    @Test("Where a reply is cut on its way changes nothing", arguments: scaled(seeds: 0..<20 as Range<UInt64>))
    func cuts(seed: UInt64) {
        var dice = SeededGenerator(seed: seed)
        for (reply, _) in untidyReplies {
            let bytes = Array(reply.utf8)
            let whole = Reading(bytes)
            let cuts = (0..<Int.random(in: 0...20, using: &dice)).map { _ in
                Int.random(in: 0...bytes.count, using: &dice)
            }
            #expect(Reading(bytes, cuts: cuts) == whole, "seed \(seed), cuts \(cuts)")
            #expect(Reading(bytes, cuts: Array(0...bytes.count)) == whole)
        }
    }

    @Test(
        "Replies with random faults are read or refused, cut or whole",
        arguments: scaled(seeds: 0..<20 as Range<UInt64>))
    func faults(seed: UInt64) {
        var dice = SeededGenerator(seed: seed)
        let odd = Array("\r\n\r\n \t:;,0019afHTTP/1.1\0\u{7F}".utf8) + [0x80, 0xFF]
        for _ in 0..<500 {
            var bytes = Array(untidyReplies[Int.random(in: 0..<untidyReplies.count, using: &dice)].reply.utf8)
            for _ in 0..<Int.random(in: 1...8, using: &dice) {
                let place = Int.random(in: 0...bytes.count, using: &dice)
                let byte = odd[Int.random(in: 0..<odd.count, using: &dice)]
                if Bool.random(using: &dice) || place == bytes.count {
                    bytes.insert(byte, at: place)
                } else {
                    bytes[place] = byte
                }
            }
            let cut = Int.random(in: 0...bytes.count, using: &dice)
            let whole = Reading(bytes)
            #expect(Reading(bytes, cuts: [cut]) == whole, "seed \(seed), \(bytes), cut at \(cut)")
            #expect(whole.body.count <= bytes.count)
        }
    }
}
