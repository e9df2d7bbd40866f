import EnvoyProtocol
import Foundation
import MeshPolicy
import SwiftProtobuf
import Testing
import Xds

@Suite struct DatacenterTests {
    private static let failover: String =
        #"{"Kind":"service-resolver","Name":"api","Failover":{"*":{"Datacenters":["dc2"]}}}"#
    private static let redirect: String = #"{"Kind":"service-resolver","Name":"api","Redirect":{"Datacenter":"dc2"}}"#
    private let stage: Stage

    init() throws {
        self.stage = try Stage()
        try self.play("register p sidecar web api", "instance sidecar api n1 10.0.0.1", "far-instance api n1 192.0.2.1")
    }

    /// Returns the directives of all events.
    @discardableResult
    private func play(_ events: String...) throws -> String {
        try events.flatMap { try self.stage.perform($0.components(separatedBy: " ")) }.joined(separator: "\n")
    }

    @Test func localInstancesDoNotWaitForAnotherDatacenter() throws {
        #expect(try self.play("link dc2", "entry \(Self.failover)", "open 1 p", "sync").contains("api(10.0.0.1|)"))
        #expect(try self.play("far-view api").contains("api(10.0.0.1|192.0.2.1)"))
        #expect(try self.play("remove-node n1", "sync").contains("api(|192.0.2.1)"))
    }

    @Test func aSilentDatacenterHasNoInstancesAndIsReported() throws {
        let first: String = try self.play("link dc2", "entry \(Self.redirect)", "open 1 p", "sync")
        #expect(first.contains("+public_listener") && !first.contains("\(trustDomain)("))
        #expect(try self.play("no-far-view api").contains("+api.default.dc2.internal.\(trustDomain)()"))
        #expect(try self.play("status").contains("from the datacenter dc2"))
    }

    @Test func farInstancesOutlastARestartButNotTheLink() throws {
        try self.play("link dc2", "entry \(Self.failover)", "open 1 p", "sync", "far-view api", "save", "restart")
        #expect(try self.play("open 2 p", "sync").contains("api(10.0.0.1|192.0.2.1)"))
        #expect(try !self.play("no-far-view api").contains("send"))
        let last: String = try self.play("unlink dc2")
        #expect(last.contains("unfollow far dc2") && last.contains("api(10.0.0.1)"))
    }

    @Test func aTargetCountsOnlyWithALink() throws {
        let first: String = try self.play("entry \(Self.failover)", "open 1 p", "sync")
        #expect(first.contains("api(10.0.0.1)") && first.contains("dc2 can't be reached") && !first.contains("far dc2"))
        #expect(try self.play("link dc2", "far-view api").contains("api(10.0.0.1|192.0.2.1)"))
        #expect(try self.play("status") == "p: no problem")
    }

    @Test func aTokenLimitsFarInstances() throws {
        try self.play("link dc2", "entry \(Self.failover)", "far-instance api hidden 192.0.2.9")
        let found: String = try self.play("open 1 p limited", "sync", "far-view api")
        #expect(!found.contains("192.0.2.9") && found.contains("in the datacenter dc2, its token lacks"))
    }

    @Test func serverNameAndIdentityNameTheDatacenter() throws {
        let snapshot: ProxySnapshot = try #require(SettingsScene(Self.redirect).snapshots()["web"])
        let name: String = "api.default.dc2.internal.\(trustDomain)"
        let resource: EncodedResource = try #require(snapshot.resources()[.cluster][name])
        let cluster = try EnvoyCluster(serializedBytes: resource.message.resource.value)
        let tls = try EnvoyUpstreamTlsContext(serializedBytes: cluster.transportSocket.typedConfig.value)
        let accepted: [EnvoySubjectAltNameMatcher] =
            tls.commonTlsContext.combinedValidationContext.defaultValidationContext.matchTypedSubjectAltNames
        #expect(tls.sni == name)
        #expect(accepted.map(\.matcher.exact) == [identity("api", in: "dc2").uri])
    }
}
