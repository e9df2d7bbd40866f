import ClusterAPI
import Federation
import Registry
import Testing
import Transport
import Units

private func link(_ name: String, id: String = "", cluster: String? = nil, pin: String = "a") -> Link {
    Link(name: name, id: id.isEmpty ? name : id, cluster: cluster ?? name, pins: [pin])
}

extension Membership {
    fileprivate mutating func take(_ link: Link, now: Int64 = 0) throws {
        try self.admit(link, from: LinkPeer(cluster: link.cluster, pin: link.pins[0]), now: now)
    }

    fileprivate mutating func inviteAndTake(_ link: Link) throws {
        try self.invite(link.name, id: link.id, until: 10, now: 0)
        try self.take(link)
    }
}

struct MembershipTests {
    @Test func afterTwoPromotionsAtOnceAllFollowOneWhichCanRemoveTheOldPrimary() throws {
        var all = ["dc1": Membership(cluster: "dc1")]
        let secondaries = ["dc2", "dc3", "dc4"]
        for name in secondaries { try all["dc1"]?.inviteAndTake(link(name)) }
        for name in secondaries {
            var member = Membership(cluster: name)
            try member.join(link("dc1", id: name))
            member.follow(try #require(all["dc1"]).roster, as: name)
            all[name] = member
        }
        #expect(throws: ClusterError.self) { try all["dc1"]?.promote() }
        for name in ["dc2", "dc3"] { try all[name]?.promote() }
        for (name, member) in all {
            for var other in member.links {
                other.promotion = all[other.name]?.ownPromotion
                all[name]?.learn(other, of: other.id)
            }
        }
        #expect(all.compactMapValues { $0.successor?.name } == ["dc1": "dc3", "dc2": "dc3", "dc4": "dc3"])
        var primary = try #require(all["dc3"])
        all["dc3"] = nil
        let roster = primary.roster
        try primary.remove("dc1")
        for (name, var member) in all {
            #expect(throws: ClusterError.self) { try member.accept("dc2") }
            try member.accept("dc3")
            member.follow(roster, as: name)
            #expect(member.primary?.name == "dc3" && member.successor == nil && member.links.count == 3)
            member.follow(primary.roster, as: name)
            #expect(member["dc1"] == nil)
        }
    }

    @Test func aTokenAdmitsOneClusterUnderOneNameUntilItEnds() throws {
        var primary = Membership(cluster: "dc1")
        try primary.inviteAndTake(link("dc2"))
        let linked = primary
        try primary.take(link("dc2"))
        for other in [link("dc2", cluster: "x"), link("dc2", pin: "b"), link("dc3", id: "dc2"), link("dc2", id: "x")] {
            #expect(throws: ClusterError.self) { try primary.take(other) }
        }
        #expect(throws: ClusterError.self) { try primary.take(link("dc2"), now: 10) }
        #expect(primary == linked)
        #expect(throws: ClusterError.self) { try primary.inviteAndTake(link("dc2", id: "new", cluster: "x")) }
        #expect(throws: ClusterError.self) { try primary.take(link("dc2")) }
        try primary.take(link("dc2", id: "new", pin: "b"))
        #expect(primary.links.map(\.pins) == [["b"]])
        try primary.remove("dc2")
        #expect(throws: ClusterError.self) { try primary.take(link("dc2", id: "new", pin: "b")) }
    }

    @Test(arguments: 1...30) func aSecondaryIsNotMisledByAnyPastOfItsPrimary(seed: UInt64) throws {
        var state = seed
        func random(_ count: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % count
        }
        var (primary, secondary) = (Membership(cluster: "dc1"), Membership(cluster: "dc2"))
        var pasts = [primary.roster]
        try primary.inviteAndTake(link("dc2"))
        try secondary.join(link("dc1", id: "dc2"))
        for step in 0..<60 {
            let name = "far\(random(4))"
            if primary[name] != nil, random(2) == 0 {
                try primary.remove(name)
            } else {
                try primary.inviteAndTake(link(name, id: "\(step)"))
            }
            pasts.append(primary.roster)
            if random(3) > 0 { continue }
            secondary.follow(primary.roster, as: "dc2")
            #expect(secondary.links.dropFirst() == primary.links.dropFirst())
            let current = secondary
            for past in pasts { secondary.follow(past, as: "dc2") }
            #expect(secondary == current)
        }
    }

    @Test func linksThatOnlyABackupHasAreSuspendedAndUntold() throws {
        var primary = Membership(cluster: "dc1")
        for name in ["dc2", "dc3"] { try primary.inviteAndTake(link(name)) }
        let backup = primary
        try primary.remove("dc3")
        primary.suspend(backup)
        #expect(primary.links.map(\.isSuspended) == [false, true])
        var secondary = Membership(cluster: "dc2")
        try secondary.join(link("dc1", id: "dc2"))
        secondary.follow(primary.roster, as: "dc2")
        #expect(secondary["dc3"] == nil)
        try primary.resume("dc3")
        secondary.follow(primary.roster, as: "dc2")
        #expect(secondary["dc3"]?.isSuspended == false)
        #expect(try Membership(backup.document, cluster: "dc1") == backup)
        #expect(try Membership(backup.document, cluster: "other").links.isEmpty)
    }

    @Test func pinsNeverGoBack() {
        var (known, newer) = (link("dc2"), link("dc2", pin: "b"))
        newer.keyStep = 6
        known.learn(from: newer)
        known.learn(from: link("dc2"))
        #expect(known.pins == ["b"])
    }

    @Test func aTokenSurvivesLineBreaksButNoLostCharacter() throws {
        let token = LinkToken(for: "dc2", primary: link("dc1"))
        let text = token.text
        for place in 0..<text.count {
            #expect(try LinkToken(text: "\(text.prefix(place))\r\n \(text.dropFirst(place))").id == token.id)
            #expect(throws: ClusterError.self) {
                try LinkToken(text: "\(text.prefix(place))\(text.dropFirst(place + 1))")
            }
        }
    }
}
