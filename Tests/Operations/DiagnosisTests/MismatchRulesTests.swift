import Diagnosis
import Testing

struct MismatchRulesTests {
    private func refusedByAll(_ mismatch: CallFailure.Mismatch) -> Finding? {
        var ward = Ward()
        for server in ["s1", "s2", "s3"] {
            ward.answers[server] = nil
            ward.unreached[server] = .failed(CallFailure("not trusted", mismatch: mismatch))
        }
        #expect(ward.found == ["node-refused a1"])
        return ward.report.findings.first
    }

    @Test func serversThatAnswerAreNoCaseForTheFirewall() {
        #expect(self.refusedByAll(.dates)?.command == "sudo timedatectl set-ntp true")
        #expect(self.refusedByAll(.distrust)?.command == "sudo timedatectl set-ntp true")
        #expect(self.refusedByAll(.oldKey)?.summary == "The servers run, but have an older key of the cluster than a1.")
    }

    @Test func aServerWithAnOldKeyNeedsATokenAndNoRestartAlone() {
        var ward = Ward()
        ward.kill("s3")
        for other in ["s1", "s2"] { ward.cut(other, "s3", CallFailure("not trusted", mismatch: .oldKey)) }
        let command = "ssh 10.0.0.1 sudo serai cluster token -role server -key /data/cluster.key"
        #expect(ward.report.findings.map(\.command) == [command])
    }

    @Test func aServerWithAnOldKeyCanBringTheQuorumBack() {
        var ward = Ward()
        for server in ["s2", "s3"] { ward.kill(server) }
        ward.loseLeader()
        ward.cut("s1", "s3", CallFailure("not trusted", mismatch: .oldKey))
        let command = "ssh 10.0.0.1 sudo serai cluster token -role server -key /data/cluster.key"
        #expect(ward.report.findings.first?.command == command)
    }

    @Test func aServerThatCanCallNobodyBlamesNoFollower() {
        var ward = Ward(agents: 0)
        ward.asked = "s2"
        for server in ["s1", "s3"] { ward.kill(server) }
        #expect(ward.report.findings.map(\.code) == ["link-one-way"])
    }

    @Test(arguments: [true, false])
    func aMajorityWithoutLogsNeedsARecovery(isReplaced: Bool) {
        var ward = Ward()
        ward.loseLeader()
        for server in ["s2", "s3"] {
            ward.standing(server) { $0.isQuarantined = true }
            guard isReplaced else { continue }
            ward.answers[server] = nil
            ward.cut("s1", server, CallFailure("another server has its address", mismatch: .replaced))
        }
        let finding = ward.report.findings.first { $0.code == "no-leader" }
        #expect(finding?.command == "ssh 10.0.0.1 sudo serai operator raft recover -data-dir /data")
    }

    @Test func aSnapshotThatStaysDamagedIsCritical() {
        var ward = Ward()
        ward.standing("s1") { $0.damagedSnapshot = "the file is missing" }
        #expect(ward.found == ["disk-damaged s1"] && ward.report.findings.first?.severity == .critical)
    }
}
