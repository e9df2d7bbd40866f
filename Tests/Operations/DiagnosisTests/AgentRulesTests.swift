import AccessPolicy
import Diagnosis
import Foundation
import JSON
import Testing

@Suite struct AgentRulesTests {
    @Test func aThousandSilentAgentsGiveOneShortFinding() {
        var ward = Ward(agents: 1_001)
        ward.examination("s1") { $0.leases = ["a1"] }
        let findings = ward.report.findings
        #expect(findings.map(\.code) == ["agent-unreachable"])
        #expect(findings.first?.subjects.count == 1_000)
        #expect(findings.first?.summary.hasSuffix("a2, a3, a4, a5, a6 and 995 more.") == true)
        #expect(ward.report.text().utf8.count < 600)
    }

    @Test func servicesCountAsFailedOnlyWhenTheCatalogSaysSo() {
        var ward = Ward()
        ward.examination("s1") { $0.leases = [] }
        #expect(ward.report.text().contains("their services are not marked as failed yet"))
        ward.catalog { $0.nodes[3].isFailed = true }
        #expect(ward.report.text().contains("the services of 1 of them count as failed"))
        ward.catalog { $0.nodes[4].isFailed = true }
        #expect(ward.report.text().contains("so their services count as failed"))
    }

    @Test func anAgentMayUseAServerThatWasNotSeenUntilTheLeaderEndsItsLease() {
        var ward = Ward()
        ward.examination("s1") { $0.leases = ["a1"] }
        ward.answers["s3"]?.examination = nil
        #expect(ward.found == [])
        ward.catalog { $0.nodes[4].isFailed = true }
        #expect(ward.found == ["agent-unreachable a2"])
        ward.examination("s2") { $0.leases = ["a2"] }
        #expect(ward.found == [])
    }

    @Test func anAgentThatCannotCallAServerCountsOnlyIfTheServerRuns() {
        var ward = Ward()
        ward.examination("s1") { $0.troubles["a2"] = [Trouble(.serverSilent, Ward.address("s3"), "no answer")] }
        #expect(ward.found == ["agent-link-down a2,s3"])
        ward.kill("s3")
        #expect(ward.found == ["server-unreachable s3"])
    }

    @Test(arguments: Trouble.Kind.allCases.filter { $0 != .unknown && $0 != .serverSilent })
    func eachKindOfTroubleIsOneFindingForAllNodes(_ kind: Trouble.Kind) {
        var ward = Ward()
        ward.catalog { $0.permissive = ["x"] }
        ward.examination("s1") { for node in ["a1", "a2"] { $0.troubles[node] = [Trouble(kind, "x", "a detail")] } }
        let findings = ward.report.findings
        #expect(findings.map(\.subjects) == [["a1", "a2"]])
        #expect(findings.first?.summary.hasSuffix("On a1, a detail.") == true)
        #expect(findings.first?.command.hasPrefix("ssh a1.example ") == true)
    }

    @Test func theTroubleOfANewerAgentIsIgnored() throws {
        let json = #"[{"kind":"overheated","object":"","detail":"hot","services":[]}]"#
        var ward = Ward()
        let troubles = try JSONDecoder().decode([Trouble].self, from: Data(json.utf8))
        ward.examination("s1") { $0.troubles["a2"] = troubles }
        #expect(ward.found == [])
    }

    @Test func whatAnAgentSaysStaysText() {
        var ward = Ward()
        ward.catalog { $0.nodes[4].host = "-oProxyCommand=x; $(y)" }
        ward.examination("s1") { $0.troubles["a2"] = [Trouble(.diskLow, "/a b'; c", "\u{1B}[2J\nCRITICAL")] }
        let lines = ward.report.text().split(separator: "\n")
        #expect(lines.count == 3 && !lines[0].contains("\u{1B}"))
        #expect(lines.last == #"    ssh 'oProxyCommand=x; $(y)' 'sudo df -h '\''/a b'\''\'\'''\''; c'\'''"#)
    }

    @Test func aServerKeepsOnlyAFewShortTroubles() {
        let long = String(repeating: "x", count: 100_000)
        let kept = Array(repeating: Trouble(.proxyAbsent, long, long, services: [long, long, long]), count: 99).bounded
        #expect(kept.count == 4 && kept[0].detail.count == 400 && kept[0].services.count == 2)
    }

    @Test func aCallerSeesOfHiddenServicesOnlyThatTheirAgentIsRefused() {
        let troubles = [
            Trouble(.registrationDenied, "secret-1", "secret-1: denied", services: ["secret"]),
            Trouble(.proxyAbsent, "secret-proxy", "no Envoy", services: ["secret"]), Trouble(.diskLow, "/data", "low"),
        ]
        #expect(troubles.seen(by: .everybody) == troubles)
        let seen = troubles.seen(by: .nobody)
        #expect(seen.map(\.kind) == [.registrationDenied, .diskLow])
        #expect(!"\(seen)".contains("secret"))
    }

    @Test(
        arguments: [
            (1 << 30, 64 << 30, Trouble.Kind.diskLow), (0, 64 << 20, .diskFull), (20 << 20, 64 << 20, nil),
            (6 << 30, 1 << 40, nil),
        ] as [(UInt64, UInt64, Trouble.Kind?)])
    func aDiskIsLowBelowATenthAndFiveGibibytes(_ free: UInt64, _ total: UInt64, _ kind: Trouble.Kind?) {
        #expect(Trouble(disk: "/data", free: free, of: total)?.kind == kind)
    }

    @Test func nodesBehindTheNewestVersionAreNamed() {
        var ward = Ward()
        ward.standing("s2", "s3") { $0.version = "0.10.0" }
        ward.catalog { $0.nodes[3].version = nil }
        #expect(ward.found == ["mixed-versions s1,a2"])
        #expect(ward.report.unseen.map(\.what) == ["the disk, clock and proxies of a1"])
    }

    @Test(arguments: [(31, nil), (29, Finding.Severity.warning), (-1, .critical)] as [(Int64, Finding.Severity?)])
    func theEndOfTheMeshsAuthorityIsAnnounced(_ days: Int64, _ severity: Finding.Severity?) {
        var ward = Ward()
        ward.catalog { $0.authoritySeconds = days * 86_400 }
        #expect(ward.report.worst == severity)
    }

    @Test func theCommandReadsTheReportThatTheAgentWrites() throws {
        var ward = Ward()
        ward.kill("s2")
        var writer = JSONWriter()
        ward.report.write(to: &writer)
        let bytes = writer.bytes()
        #expect(try JSONDecoder().decode(Report.self, from: Data(bytes)) == ward.report)
        #expect(try JSONValue.parse(bytes).fields["Status"]?.text == "warning")
    }
}
