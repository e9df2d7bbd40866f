import APIFixtures
import Admission
import ClusterAPI
import Protocol
import Synchronization
import TestSupport
import Testing
import Units

@Suite(.inBothRoles) struct OperatorTests {
    let fixture = APIFixture()
    let ids = [NodeID(random: 1), NodeID(random: 2), NodeID(random: 3)]

    init() { self.fixture.cluster.set(self.status()) }

    @Test(arguments: [true, false]) func aRemovalWaitsForTheNextLeader(isElected: Bool) async {
        let (cluster, status) = (self.fixture.cluster, self.status())
        cluster.set(PeerRaftStatus())
        let clock = Mutex(Instant.start)
        let surroundings = ClusterSurroundings(
            now: { clock.withLock { $0 } },
            pause: { time in
                clock.withLock { $0 = $0 + time }
                if isElected, clock.withLock({ $0 }) > .start + .seconds(2) { cluster.set(status) }
            }, random: { $0 }, executor: nil)
        let obstacle = await cluster.obstacle(toRemoving: [NodeID(random: 4)], in: surroundings)
        #expect(obstacle == (isElected ? nil : "no leader has said which servers are healthy: try again"))
    }

    private func status(lastContact: UInt64 = 20, match: UInt64 = 90, quarantined: Bool = false) -> PeerRaftStatus {
        var status = PeerRaftStatus()
        for (position, id) in self.ids.enumerated() {
            var member = PeerMember()
            member.id = id.rawValue
            member.name = "s\(position + 1)"
            member.address = "10.0.0.\(position + 1):8300"
            if position < 2 {
                status.configuration.voters.append(member)
            } else {
                status.configuration.learners.append(member)
            }
            if position == 0 { continue }
            var progress = PeerPeerProgress()
            progress.id = id.rawValue
            progress.matchIndex = match
            progress.lastContactMs = position == 1 ? lastContact : 20
            progress.quarantined = quarantined && position == 1
            status.progress.append(progress)
        }
        status.leader = self.ids[0].rawValue
        status.term = 4
        status.lastIndex = 100
        status.configurationIndex = 7
        return status
    }

    @Test func theConfigurationListsVotersAndLearners() async {
        #expect(
            await self.fixture.get("/v1/operator/raft/configuration").body
                == #"{"Servers":[{"ID":"\#(self.ids[0].uuid)","Node":"s1","Address":"10.0.0.1:8300","Leader":true,"ProtocolVersion":"3","Voter":true,"LastIndex":100},"#
                + #"{"ID":"\#(self.ids[1].uuid)","Node":"s2","Address":"10.0.0.2:8300","Leader":false,"ProtocolVersion":"3","Voter":true,"LastIndex":90},"#
                + #"{"ID":"\#(self.ids[2].uuid)","Node":"s3","Address":"10.0.0.3:8300","Leader":false,"ProtocolVersion":"3","Voter":false,"LastIndex":90}],"Index":0}"#
        )
    }

    /// `FakeCluster` answers for the second server alone.
    @Test func eachServerIsAskedForItsOwnFigures() async {
        let answer = await self.fixture.get("/v1/operator/servers").body
        #expect(answer.hasPrefix(#"{"HasLeader":true,"Healthy":true,"FailureTolerance":0,"Term":4,"Servers":["#))
        let second =
            #"{"ID":"\#(self.ids[1].uuid)","Name":"s2","Address":"10.0.0.2:8300","Leader":false,"Voter":true,"Healthy":true,"#
            + #""Reachable":true,"Recovering":false,"EntriesBehind":10,"LastContactMilliseconds":20,"#
        #expect(answer.contains(second))
        #expect(answer.contains(#""Figures":{"DiskFree":5}"#))
        #expect(answer.hasSuffix(#""Figures":null}]}"#))
        #expect(
            await self.fixture.get("/v1/internal/server").body
                == #"{"DiskFree":null,"DiskTotal":null,"StoredBytes":10,"CertificateSeconds":60,"WriteMilliseconds":[1.5,null]}"#
        )
    }

    @Test func aPeerIsRemovedByIDOrAddress() async {
        #expect(await self.fixture.delete("/v1/operator/raft/peer?id=\(self.ids[1].uuid)").short == "200 ")
        #expect(await self.fixture.delete("/v1/operator/raft/peer?address=10.0.0.3:8300").short == "200 ")
        #expect(self.fixture.cluster.admins.map(\.kind) == [.remove, .remove])
        #expect(self.fixture.cluster.admins.map(\.nodeID) == [self.ids[1].rawValue, self.ids[2].rawValue])
    }

    @Test(
        arguments: [
            ("", "400 Must specify either ?id with the server's ID or ?address with IP:port of peer to remove"),
            ("?id=x&address=y", "400 Must specify only one of ?id or ?address"),
            ("?id=x", "500 id \"x\" was not found in the Raft configuration"),
            ("?address=1.1.1.1:3", "500 address \"1.1.1.1:3\" was not found in the Raft configuration"),
        ])
    func removalsAreChecked(_ query: String, _ expected: String) async {
        #expect(await self.fixture.delete("/v1/operator/raft/peer\(query)").short == expected)
        #expect(self.fixture.cluster.admins.isEmpty)
    }

    @Test func leadershipIsTransferredToAVoter() async {
        #expect(await self.fixture.ask("POST", "/v1/operator/raft/transfer-leader").short == #"200 {"Success":true}"#)
        #expect(
            await self.fixture.ask("POST", "/v1/operator/raft/transfer-leader?id=\(self.ids[1].uuid)").short
                == #"200 {"Success":true}"#)
        #expect(self.fixture.cluster.admins.map(\.nodeID) == [0, self.ids[1].rawValue])
        #expect(
            await self.fixture.ask("POST", "/v1/operator/raft/transfer-leader?id=\(self.ids[2].uuid)").status == 500)
    }

    @Test func healthIs429WhenAServerIsNotHealthy() async {
        let healthy = await self.fixture.get("/v1/operator/autopilot/health")
        #expect(healthy.status == 200)
        #expect(
            healthy.body.hasPrefix(
                #"{"Healthy":true,"FailureTolerance":0,"Servers":[{"ID":"\#(self.ids[0].uuid)","Name":"s1","Address":"10.0.0.1:8300","SerfStatus":"alive","Version":"1.22.1","Leader":true,"LastContact":"0s","LastTerm":4,"LastIndex":100,"Healthy":true,"Voter":true,"StableSince":"#
            ))
        #expect(healthy.body.contains(#""LastContact":"20ms""#))
        self.fixture.cluster.set(self.status(lastContact: 5000))
        let silent = await self.fixture.get("/v1/operator/autopilot/health")
        #expect(silent.status == 429)
        #expect(silent.body.contains(#""SerfStatus":"failed""#))
        self.fixture.cluster.set(self.status(quarantined: true))
        #expect(await self.fixture.get("/v1/operator/autopilot/health").status == 429)
        var leaderless = self.status()
        leaderless.leader = 0
        self.fixture.cluster.set(leaderless)
        #expect(await self.fixture.get("/v1/operator/autopilot/health").status == 429)
    }

    @Test func theStateNamesEachServerByItsIDWithTheTimeOfItsLastChange() async {
        var status = self.status()
        var stability = PeerServerStability()
        stability.id = self.ids[1].rawValue
        stability.sinceMs = 1_764_000_490_123
        status.stability = [stability]
        self.fixture.cluster.set(status)
        _ = await self.fixture.put(
            "/v1/catalog/register", #"{"Node":"s2","Address":"10.0.0.2","NodeMeta":{"rack":"4"}}"#)
        let state = await self.fixture.get("/v1/operator/autopilot/state")
        let (leader, voter) = (self.ids[0].uuid, self.ids[1].uuid)
        #expect(
            state.short.hasPrefix(
                #"200 {"Healthy":true,"FailureTolerance":0,"OptimisticFailureTolerance":0,"Servers":{"#))
        #expect(state.short.hasSuffix(#"},"Leader":"\#(leader)","Voters":["\#(leader)","\#(voter)"]}"#))
        #expect(
            state.body.contains(
                #""\#(voter)":{"ID":"\#(voter)","Name":"s2","Address":"10.0.0.2:8300","NodeStatus":"alive","Version":"1.22.1","#
                    + #""LastContact":"20ms","LastTerm":4,"LastIndex":90,"Healthy":true,"StableSince":"2025-11-24T16:08:10Z","#
                    + #""Status":"voter","Meta":{"rack":"4"},"NodeType":"voter"}"#))
        #expect(state.body.contains(#""StableSince":"0001-01-01T00:00:00Z","Status":"leader","Meta":null"#))
        #expect(state.body.contains(#""Status":"non-voter""#))
        let health = await self.fixture.get("/v1/operator/autopilot/health")
        #expect(health.body.contains(#""Voter":true,"StableSince":"2025-11-24T16:08:10Z"}"#))
        // Only the body reports the health.
        self.fixture.cluster.set(self.status(lastContact: 5000))
        let silent = await self.fixture.get("/v1/operator/autopilot/state")
        #expect(silent.status == 200 && silent.body.contains(#"{"Healthy":false"#))
    }

    private let settings = "/v1/operator/autopilot/configuration"

    private func allowDocuments() {
        var command = LogCommand()
        command.setFeatureLevel.level = 2
        self.fixture.cluster.apply(command)
    }

    @Test func autopilotsSettingsAreConsulsUntilOthersAreStored() async {
        let rest = #""RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"""#
        #expect(
            await self.fixture.get(self.settings).short
                == #"200 {"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,"ServerStabilizationTime":"10s",\#(rest),"CreateIndex":0,"ModifyIndex":0}"#
        )
        self.allowDocuments()
        // The body replaces all settings.
        let body = #"{"MinQuorum":3,"lastcontactthreshold":"1m30s","ServerStabilizationTime":5000000}"#
        #expect(await self.fixture.put(self.settings, body).short == "200 true")
        #expect(
            await self.fixture.get(self.settings).short
                == #"200 {"CleanupDeadServers":false,"LastContactThreshold":"1m30s","MaxTrailingLogs":0,"MinQuorum":3,"ServerStabilizationTime":"5ms",\#(rest),"CreateIndex":12,"ModifyIndex":12}"#
        )
        #expect(await self.fixture.put(self.settings + "?cas=7", "{}").short == "200 false")
        #expect(await self.fixture.put(self.settings + "?cas=12", "{}").short == "200 true")
        #expect(await self.fixture.get(self.settings).body.hasSuffix(#""CreateIndex":12,"ModifyIndex":14}"#))
    }

    @Test(
        arguments: [
            ("?cas=x", "{}", #"Error parsing cas value: strconv.ParseUint: parsing "x": invalid syntax"#),
            ("", #"{"LastContactThreshold":"x"}"#, #"Error parsing autopilot config: time: invalid duration "x""#),
            ("", #"{"Cleanup":true}"#, #"Error parsing autopilot config: json: unknown field "Cleanup""#),
            ("", "", "Error parsing autopilot config: EOF"),
        ])
    func autopilotsSettingsAreChecked(_ query: String, _ body: String, _ expected: String) async {
        self.allowDocuments()
        #expect(await self.fixture.put(self.settings + query, body).short == "400 " + expected)
        #expect(await self.fixture.get(self.settings).body.hasSuffix(#""ModifyIndex":0}"#))
    }

    @Test func healthIsJudgedByWhatIsStored() async {
        self.allowDocuments()
        let health = "/v1/operator/autopilot/health"
        // The server is ten entries behind, and has been silent for 300 ms.
        self.fixture.cluster.set(self.status(lastContact: 300))
        #expect(await self.fixture.get(health).status == 429)
        _ = await self.fixture.put(self.settings, #"{"LastContactThreshold":"300ms","MaxTrailingLogs":10}"#)
        #expect(await self.fixture.get(health).status == 200)
        _ = await self.fixture.put(self.settings, #"{"LastContactThreshold":"300ms","MaxTrailingLogs":9}"#)
        #expect(await self.fixture.get(health).status == 429)
        // Zero means the default. Otherwise a body with a single setting would make every cluster unhealthy.
        self.fixture.cluster.set(self.status(lastContact: 150))
        _ = await self.fixture.put(self.settings, #"{"CleanupDeadServers":true}"#)
        #expect(await self.fixture.get(health).status == 200)
    }

    @Test func aSnapshotIsSavedAndRestored() async {
        let saved = await self.fixture.get("/v1/snapshot?stale")
        #expect(
            saved.full
                == """
                200
                Content-Type: application/x-gzip
                X-Consul-Default-Acl-Policy: allow
                Vary: Accept-Encoding
                X-Consul-Index: 42
                X-Consul-Knownleader: true
                X-Consul-Lastcontact: 0

                onetwothree
                """)
        #expect(await self.fixture.put("/v1/snapshot", "archive").short == "200 ")
        #expect(self.fixture.snapshot.restored == Array("archive".utf8))
        #expect(await self.fixture.put("/v1/snapshot", "junk").short == "400 not a snapshot")
    }
}
