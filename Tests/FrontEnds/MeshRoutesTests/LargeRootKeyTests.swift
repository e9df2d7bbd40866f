import APIFixtures
import Certificates
import ClusterAPI
import Cryptography
import Logging
import MeshCA
import Registry
import Testing
import Units

struct LargeRootKeyTests {
    enum Source: CaseIterable { case firstRequest, maintenance, api, backup }

    /// The fake cluster never raises its level, like one with an older server.
    @Test(arguments: Source.allCases, [true, false])
    func aLargeRootKeyWaitsForAllServers(source: Source, isLarge: Bool) async throws {
        let cluster: FakeCluster = .init()
        let secret: ClusterSecret = .generate()
        let material: MeshAuthorityMaterial = .init(privateKey: PrivateKey.generate(isLarge ? .p384 : .p256).pem)
        let service: MeshAuthorityService = .init(
            cluster: cluster, clusterID: secret.clusterID, sealer: Sealer(secret),
            material: source == .api ? .init() : material, leads: { true },
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }))
        let made: MeshAuthority = try .init(
            clusterID: secret.clusterID, material: material, sealer: Sealer(secret), now: .now())
        var rows: Registry = .init()
        rows.load(Document(kind: MeshAuthorityState.kind, name: MeshAuthorityState.name, body: made.state.json))
        var failure: ClusterError?
        do throws(ClusterError) {
            switch source {
            case .firstRequest: try await service.found()
            case .maintenance: try await service.maintain()
            case .api: try await service.configure(.init(), material, written: nil, withoutCrossSigning: false)
            case .backup: try await DocumentStore(cluster).prepareServers(forRootIn: rows)
            }
        } catch {
            failure = error
        }
        let expected: ClusterError? = isLarge ? .refused(.unavailable, DocumentStore.olderServers) : nil
        let bits: Int? = try service.current?.state.roots(at: 0).active?.keyBits
        #expect(failure == expected)
        #expect(bits != 384)
    }
}
