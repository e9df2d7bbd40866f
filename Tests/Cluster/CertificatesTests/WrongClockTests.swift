import Certificates
import Testing
import Units

struct WrongClockTests {
    @Test(arguments: [days(2), days(400), -days(2), -days(400)])
    func aKeyFromAWrongClockWorksWithARightOne(offset: Int64) throws {
        var secret = ClusterSecret.generate(now: start).replacing(now: start.adding(seconds: offset))
        while secret.step != nil { secret = try secret.advanced() }
        let authority = try CertificateAuthority(secret)
        let issued = try authority.issue(identity(secret, .server), key: .generate(), now: start)
        #expect(try authority.verifier.verify(chainDER: [issued.certificateDER], now: start) == issued.identity)
    }

    @Test(arguments: [days(2), days(400), -days(40), -days(400)])
    func aCertificateFromAWrongClockIsRenewedAtOnce(offset: Int64) throws {
        let secret = ClusterSecret.generate(now: start)
        let issued = try CertificateAuthority(secret).issue(
            identity(secret), key: .generate(), now: start.adding(seconds: offset))
        var times = RenewalTimes()
        let isDue = [start.adding(seconds: offset), start].map { times.attemptIsDue(issued, now: $0) }
        #expect(isDue == [false, true])
        #expect((failure { try issued.checkDates(at: start) } == nil) == (offset == -days(40)))
    }

    @Test func onlyAClientAgentIsAcceptedBeforeItsCertificateBegins() throws {
        let secret = ClusterSecret.generate(now: start)
        let (authority, later) = (try CertificateAuthority(secret), start.adding(seconds: days(3)))
        let errors = try [NodeRole.agent, .server].map { role in
            let issued = try authority.issue(identity(secret, role), key: .generate(), now: later)
            return failure { _ = try authority.verifier.verify(chainDER: [issued.certificateDER], now: start) }
        }
        #expect(errors == [nil, .certificateNotYetValid(notBefore: start.adding(seconds: days(2)), now: start)])
    }

    @Test func aRootFromAClockThatWasAheadIsReplacedOnce() throws {
        var mesh = try Mesh()
        let right = start.adding(seconds: -days(2))
        #expect(
            try mesh.authority.maintain(at: 7, now: right) == [
                "a new root was created, because the old one is not valid yet"
            ])
        #expect(try isTrusted(mesh.leaf(at: right).certificateChain, by: mesh.roots(), at: right))
        #expect(try mesh.authority.maintain(at: 8, now: right).isEmpty)
    }

    @Test func aRootThatAClockBehindHasReplacedStaysTrustedAfterTheCorrection() throws {
        var mesh = try Mesh()
        let (old, right) = (mesh.authority.activeRoot, start.adding(seconds: days(20)))
        #expect(try mesh.authority.maintain(at: 7, now: start.adding(seconds: -days(1))).count == 1)
        for (later, isTrusted) in [(0, true), (days(5), true), (days(7), false)] {
            _ = try mesh.authority.maintain(at: 8, now: right.adding(seconds: later))
            #expect(mesh.authority.trusts(root: old) == isTrusted)
        }
    }

    @Test func anIntermediateFromAClockThatWasAheadIsReplacedUnderTheSameRoot() throws {
        var mesh = try Mesh()
        let roots = try mesh.roots()
        for time in [start.adding(seconds: days(300)), start] {
            #expect(try mesh.authority.maintain(at: 7, now: time) == ["the intermediate certificate was renewed"])
        }
        #expect(try isTrusted(mesh.leaf(at: start).certificateChain, by: roots, at: start))
    }

    @Test func aClockThatWasResetLeavesTheRootAlone() throws {
        var mesh = try Mesh()
        for time in [UnixSeconds(60), start.adding(seconds: -days(100))] {
            #expect(try mesh.authority.maintain(at: 7, now: time).isEmpty)
        }
    }
}
