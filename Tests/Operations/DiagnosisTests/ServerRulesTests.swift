import Diagnosis
import Testing

@Suite struct ServerRulesTests {
    @Test func aHealthyClusterGetsOneLine() {
        let report = Ward().report
        #expect(report.worst == nil)
        #expect(report.text() == "All is well: 3 servers, 2 client agents, s1 leads.")
        #expect(Ward(servers: 1, agents: 0).found == [])
    }

    @Test func aDeadServerIsOneWarningWithTheCommandThatStartsIt() {
        var ward = Ward()
        ward.kill("s2")
        #expect(ward.found == ["server-unreachable s2"])
        #expect(ward.report.worst == .warning)
        #expect(ward.report.findings.first?.command == "ssh 10.0.0.2 sudo systemctl start serai")
        #expect(ward.report.unseen.map(\.what) == ["the disk, links and client agents of s2"])
    }

    @Test func aLostQuorumIsOneFindingThatRestartsNobody() {
        var ward = Ward()
        ward.kill("s1")
        ward.kill("s2")
        ward.loseLeader()
        ward.examination("s3") { $0.troubles["a2"] = [Trouble(.syncStuck, "", "the catalog lacks 1 change")] }
        #expect(ward.found == ["no-leader s1,s2"])
        #expect(ward.report.worst == .critical)
        #expect(
            ward.report.findings.first?.command
                == #"for host in 10.0.0.1 10.0.0.2; do ssh "$host" sudo systemctl start serai; done"#)
    }

    @Test func theOnlyVoterIsRecoveredIfItWaitsForARemovedServer() {
        let members = [1, 2].map {
            ServerStatus.Member(id: "\($0)", name: "s\($0)", address: "10.0.0.\($0):8300", isVoter: true)
        }
        for knowsRemoval in [true, false] {
            var (only, removed) = (ServerStatus(id: "1", name: "s1"), ServerStatus(id: "2", name: "s2"))
            (only.members, only.folder) = (members, "/data")
            removed.members = knowsRemoval ? [members[0]] : members
            var seen = Observations(node: "s1")
            seen.outcomes = ["": .answered(ServerAnswer(only)), "10.0.0.2:8300": .answered(ServerAnswer(removed))]
            let command = Report(forStranger: seen)?.findings.first?.command
            #expect((command == "ssh 10.0.0.1 sudo serai operator raft recover -data-dir /data") == knowsRemoval)
        }
    }

    @Test func aServerThatReachesNoOtherSaysThatItMayBeTheOneThatIsCutOff() {
        var ward = Ward()
        ward.asked = "s3"
        for other in ["s1", "s2"] {
            ward.kill(other)
            ward.cut("s3", other)
        }
        ward.loseLeader()
        #expect(ward.found == ["no-leader s1,s2"])
        #expect(ward.report.findings.first?.summary.contains("only this server is cut off") == true)
    }

    @Test func aStrangerLearnsOnlyAddressesAndOnlyWithoutALeader() {
        var ward = Ward()
        #expect(Report(forStranger: ward.seen) == nil)
        ward.kill("s1")
        ward.kill("s2")
        ward.loseLeader()
        let text = Report(forStranger: ward.seen)?.text() ?? ""
        #expect(text.contains("10.0.0.1:8300 and 10.0.0.2:8300 do not respond"))
        #expect(!["s1", "s2", "s3", "a1", "/data"].contains { text.contains($0) })
    }

    @Test func anAgentWithoutServersSaysWhyEachFails() {
        var ward = Ward()
        for server in ["s1", "s2", "s3"] { ward.kill(server) }
        #expect(ward.found == ["no-server a1"])
        #expect(ward.report.findings.first?.summary.contains("10.0.0.3:8300: connection refused") == true)
    }

    @Test func theWorstComesFirst() {
        var ward = Ward(servers: 5)
        ward.kill("s5")
        ward.standing("s2") { ($0.isFull, $0.behind) = (true, 9_000) }
        ward.examination("s2") { $0.troubles["s2"] = [Trouble(.diskFull, "/data", "0 KiB are free")] }
        #expect(ward.found == ["disk-full s2", "server-unreachable s5"])
    }

    @Test func aLinkThatWorksOneWayIsToldFromOneThatIsDown() {
        var ward = Ward()
        ward.cut("s3", "s1")
        ward.cut("s3", "s2")
        #expect(ward.found == ["link-one-way s3,s1,s2"])
        ward.cut("s1", "s3")
        ward.cut("s2", "s3")
        #expect(ward.found == ["link-down s3,s1,s2"])
    }

    @Test func aServerThatNobodyCanCallButThatCallsIsNotDead() {
        var ward = Ward()
        ward.asked = "s1"
        ward.kill("s3")
        for server in ["s1", "s2"] { ward.link(server, "s3") { $0.callsBack = true } }
        #expect(ward.found == ["link-one-way s3,s1,s2"])
    }

    @Test func aServerThatHearsItsLeaderButCannotCallItHasAOneWayLink() {
        var ward = Ward()
        ward.asked = "s2"
        ward.answers["s1"] = nil
        ward.unreached["s1"] = .failed(CallFailure("no response in time"))
        ward.cut("s2", "s1")
        #expect(ward.found == ["link-one-way s2,s1"])
    }

    @Test func oneResentPacketOrOneSlowCallIsNoFinding() {
        var ward = Ward()
        ward.link("s1", "s2") { ($0.answered, $0.fastest, $0.lostPackets) = (1, 900, 1) }
        ward.link("s1", "s3") { $0.lostPackets = 3 }
        #expect(ward.found == [])
        ward.link("s1", "s2") { ($0.answered, $0.lostPackets) = (4, 2) }
        ward.link("s2", "s3") { ($0.answered, $0.fastest) = (5, 150) }
        #expect(ward.found == ["link-lossy s1,s2", "link-slow s2,s3"])
    }

    @Test func pausesAndSlowCallsOfAnOverloadedMachineDoNotBlameTheNetwork() {
        var ward = Ward()
        ward.link("s1", "s2") { ($0.answered, $0.pauses) = (20, 2) }
        #expect(ward.found == ["link-lossy s1,s2"])
        ward.examination("s2") { $0.load = 4 }
        #expect(ward.found == [])
        ward.link("s1", "s2") { $0.fastest = 150 }
        #expect(ward.report.findings.map(\.command) == ["ssh 10.0.0.2 top -b -n 1"])
    }

    @Test func aStarvedServerExplainsItsDiskItsLinksAndItsLag() {
        var ward = Ward()
        ward.examination("s2") { ($0.stalled, $0.fastestSync) = (90, 200) }
        ward.standing("s2") { $0.behind = 5_000 }
        ward.link("s1", "s2") { $0.fastest = 400 }
        #expect(ward.found == ["server-starved s2"])
        ward.examination("s2") { $0.stalled = 10 }
        #expect(ward.found == ["disk-slow s2", "link-slow s1,s2"])
    }

    @Test func lagNeedsALeaderAndThreeSeconds() {
        var ward = Ward()
        ward.standing("s2") { $0.behind = 2_000 }
        ward.standing("s3") { $0.behind = 4_000 }
        #expect(ward.found == ["server-lagging s3"])
        ward.loseLeader()
        #expect(ward.found == ["no-leader "])
    }

    @Test func damageIsCriticalInQuarantineAndForgottenSoonAfter() {
        var ward = Ward()
        ward.standing("s3") { ($0.isQuarantined, $0.damage, $0.uptime) = (true, "entry 7 is damaged", 1_000) }
        #expect(ward.found == ["disk-damaged s3"] && ward.report.worst == .critical)
        ward.standing("s3") { $0.isQuarantined = false }
        #expect(ward.found == ["disk-damaged s3"] && ward.report.worst == .warning)
        ward.standing("s3") { $0.uptime = 13_000 }
        #expect(ward.found == [])
    }

    @Test func twoVotersAreTooFewAndSoIsOneOfAnExpectedThree() {
        #expect(Ward(servers: 2).found == ["few-voters s1,s2"])
        var ward = Ward(servers: 1)
        ward.standing("s1") { $0.expectedVoters = 3 }
        #expect(ward.found == ["few-voters s1"])
    }

    @Test(arguments: [(3, 3, nil), (5, 3, 5), (5, 5, nil), (5, nil, nil)] as [(Int, Int?, Int?)])
    func surplusServersNameTheCommandThatGrowsTheCluster(servers: Int, intended: Int?, grown: Int?) {
        var ward = Ward(servers: servers)
        ward.standing("s1") { $0.intendedVoters = intended }
        let expected = grown.map { ["serai operator autopilot set-voters \($0)"] } ?? []
        #expect(ward.report.findings.map(\.command) == expected)
    }

    @Test(arguments: [4, 6])
    func theMiddleOfAReplacementGetsNoCommandThatGrowsTheCluster(servers: Int) {
        var ward = Ward(servers: servers)
        ward.standing("s1") { $0.intendedVoters = 3 }
        if servers == 6 { ward.kill("s6") }
        let finding: Finding? = ward.report.findings.first { $0.code == "many-voters" }
        #expect(finding?.command == "serai operator raft list-peers")
    }

    @Test func theThirdChangeOfLeaderIsAFinding() {
        var ward = Ward()
        ward.standing("s2") { $0.newLeaders = ["s2", "s1"] }
        #expect(ward.found == [])
        ward.standing("s2") { $0.newLeaders = ["s1", "s2", "s1"] }
        #expect(ward.found == ["leader-unstable s1,s2"])
    }

    @Test func theClockThatDiffersFromMostIsBlamedEvenIfItIsTheLeaders() {
        var ward = Ward()
        let hour: Int64 = 3_600_000
        for other in ["s2", "s3"] {
            ward.link("s1", other) { $0.clock = -hour }
            ward.link(other, "s1") { $0.clock = hour }
        }
        ward.examination("s1") { $0.clocks = ["a1": -hour, "a2": -hour + 2_000] }
        #expect(ward.found == ["clock-skew s1"] && ward.report.worst == .critical)
        #expect(ward.report.findings.first?.summary.hasSuffix("s1 is 60 minutes ahead.") == true)
    }

    @Test func anAgentsAbsurdClockEndsNoProcess() {
        var ward = Ward()
        ward.examination("s1") { $0.clocks = ["a1": .min, "a2": .max] }
        #expect(ward.found == ["clock-skew a1,a2"])
    }

    @Test func theFindingsOfFeaturesAreMergedByCode() {
        var ward = Ward()
        for (server, severity) in [("s1", Finding.Severity.warning), ("s2", .critical)] {
            let finding = Finding("backup-old", severity, subjects: [server], summary: server, remedy: "", command: "")
            ward.examination(server) { $0.remarks = Remarks(findings: [finding], notes: ["All say so.", server]) }
        }
        ward.examination("s3") { $0.remarks.notes = ["All say so."] }
        #expect(ward.found == ["backup-old s1,s2"])
        #expect(ward.report.findings.first?.summary == "s2")
        #expect(ward.report.notes == ["All say so."])
    }
}
