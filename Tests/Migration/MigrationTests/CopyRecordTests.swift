import Migration
import Registry
import Testing
import Units

struct CopyRecordTests {
    @Test func unreadableTermsAreNamedAndThoseOfAnOlderVersionAreNot() throws {
        var registry: Registry = .init()
        for id in ["damaged", "old", "whole"] { try registry.load(.session(Session(id: id, node: "m"))) }
        registry.load(try SessionTerms.document(of: Session(id: "whole", node: "m", lockDelay: .seconds(3))))
        registry.load(Document(kind: SessionTerms.kind, name: "damaged", body: Array("{".utf8)))
        let (sessions, unreadable): ([Session], [String]) = SessionTerms.restoredSessions(in: registry)
        let delays: [Nanoseconds] = sessions.sorted { $0.id < $1.id }.map(\.lockDelay)
        #expect(unreadable == ["damaged"])
        #expect(delays == [.seconds(15), .seconds(15), .seconds(3)])
        #expect(SessionTerms.release(in: &registry) == ["damaged"])
    }

    @Test func theSessionsOfARestoredCopyCanEndAndOthersStayAsTheyAre() throws {
        var registry: Registry = .init()
        for id in ["copied", "failed", "own"] { try registry.load(.session(Session(id: id, node: "m"))) }
        var terms = Session(id: "copied", node: "m", lockDelay: .seconds(3))
        registry.load(try SessionTerms.document(of: terms))
        (terms.id, terms.nodeChecks) = ("failed", ["gone"])
        registry.load(try SessionTerms.document(of: terms))
        let own = registry.session("own").value
        #expect(SessionTerms.release(in: &registry).isEmpty)
        #expect(registry.session("copied").value?.lockDelay == .seconds(3))
        #expect(registry.session("failed").value == nil)
        #expect(registry.session("own").value == own)
        #expect(registry.documents(SessionTerms.kind).value.isEmpty)
    }

    @Test func anUnreadableStampIsNotAMissingOne() throws {
        func hasStamp(_ body: String?) throws -> Bool {
            var registry: Registry = .init()
            if let body {
                registry.load(Document(kind: "migration", name: "copied", body: Array(body.utf8), modifyIndex: 5))
            }
            return try CopyStamp.found(in: registry) != nil
        }
        #expect(try hasStamp(nil) == false)
        #expect(try hasStamp(#"{"time": 1, "consulIndex": 2, "isTorn": false}"#))
        #expect(throws: ConsulFailure.self) { try hasStamp("{") }
    }
}
