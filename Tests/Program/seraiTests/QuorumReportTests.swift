import Foundation
import Testing
import Units
import serai

@Suite("What operators are told of lost servers")
struct QuorumReportTests {
    private static func server(_ number: Int, silent: Nanoseconds?, isVoter: Bool = true) -> QuorumReport.Server {
        QuorumReport.Server(name: "s\(number)", address: "10.0.0.\(number):8300", isVoter: isVoter, silence: silent)
    }

    private static let now = Date(timeIntervalSince1970: 1_000_000)

    @Test func aLostMajorityIsNamedWithTheWayOut() {
        let servers = [
            Self.server(1, silent: .zero), Self.server(2, silent: .seconds(90)), Self.server(3, silent: .seconds(5)),
            Self.server(4, silent: .seconds(9), isVoter: false),
        ]
        let text = QuorumReport(servers, now: Self.now).text
        #expect(text.hasPrefix("There is no leader: 2 of 3 voters can't be reached, and quorum is 2.\n"))
        #expect(text.contains("\n  s2  10.0.0.2:8300  since 1970-01-12T13:45:10Z (1m30s)\n"))
        #expect(text.contains("\n  s3  10.0.0.3:8300  since 1970-01-12T13:46:35Z (5s)\n"))
        #expect(!text.contains("s4"))
        #expect(text.contains("serai operator raft recover"))
    }

    @Test func anElectionIsNoLoss() {
        let servers = [
            Self.server(1, silent: .zero), Self.server(2, silent: .seconds(90)),
            Self.server(3, silent: .milliseconds(300)),
        ]
        #expect(QuorumReport(servers, now: Self.now).text.contains("Try again"))
        // A server of an older version does not report how long it has had no contact.
        #expect(QuorumReport([Self.server(1, silent: nil)], now: Self.now).text.contains("Try again"))
    }

    @Test func aForcedLeaveSaysWhatItDidAndWhatIsLeft() {
        func report(server: Bool, still: String? = nil, inCatalog: Bool = false) -> String {
            ForcedLeave.report("n1", wasServer: server, stillServer: still, isInCatalog: inCatalog)
        }
        #expect(report(server: true).hasPrefix("n1 was removed from the servers and from the catalog."))
        #expect(report(server: true, still: "an-id").hasSuffix("serai operator raft remove-peer -id an-id"))
        #expect(report(server: false, inCatalog: true).contains("serai leave"))
        #expect(report(server: false).hasPrefix("n1 was removed from the catalog."))
    }
}
