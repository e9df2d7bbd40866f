import APIFixtures
import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import TestSupport
import Testing
import Units

/// Tokens that cross a network unencrypted.
@Suite(.inBothRoles) struct ExposedTokenTests {
    private static let token = "5f0d4c53-1d5c-4c0a-9d8e-6a1f0a3c2b11"
    private let log = LogLines()

    private func fixture(refuses: Bool = false) -> APIFixture {
        var settings = HTTPAPISettings()
        settings.refusesExposedTokens = refuses
        var access = AccessSettings()
        (access.isEnabled, access.defaultPolicy) = (true, .allow)
        let log = self.log
        return APIFixture(settings: settings, access: access, logger: Logger(label: "test") { _ in log })
    }

    /// Sends a request over plain HTTP from an address. Returns the first line of the answer and its body.
    private func ask(
        _ fixture: APIFixture, from address: String, _ uri: String = "/v1/kv/a", headers: HTTPHeaders = [:]
    ) async -> String {
        let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: uri, headers: headers)
        let bytes = await withCheckedContinuation { continuation in
            let loop = MultiThreadedEventLoopGroup.singleton.next()
            loop.execute {
                _ = fixture.api.exchange(head, body: ByteBuffer(), from: address, on: loop) {
                    continuation.resume(returning: $0)
                }
            }
        }
        return String(buffer: bytes)
    }

    private var warnings: [String] { self.log.all.filter { $0.contains("plain HTTP") } }

    @Test func theLogNamesTheMachineOnceAndNeverTheToken() async {
        let fixture = self.fixture()
        let ways: [(String, HTTPHeaders)] = [
            ("/v1/kv/a", ["X-Consul-Token": Self.token]), ("/v1/kv/a?token=\(Self.token)", [:]),
            ("/v1/catalog/nodes", ["Authorization": "Bearer \(Self.token)"]),
        ]
        for (number, way) in ways.enumerated() {
            for _ in 1...3 { _ = await self.ask(fixture, from: "10.0.0.\(number)", way.0, headers: way.1) }
            #expect(self.warnings.count == number + 1)
            #expect(self.warnings.last?.hasSuffix(" client=10.0.0.\(number)") == true)
        }
        #expect(!self.log.all.contains { $0.contains(Self.token) })
    }

    @Test func requestsWithoutATokenAndFromThisMachineAreNotNamed() async {
        let fixture = self.fixture(refuses: true)
        #expect(await self.ask(fixture, from: "10.0.0.1").hasPrefix("HTTP/1.1 404 "))
        for address in ["127.0.0.1", "127.1.2.3", "::1", ""] {
            let answer = await self.ask(fixture, from: address, headers: ["X-Consul-Token": Self.token])
            #expect(answer.hasSuffix("ACL not found"), "\(address)")
        }
        #expect(self.warnings.isEmpty)
    }

    @Test func theSettingRefusesThem() async {
        let fixture = self.fixture(refuses: true)
        for uri in ["/v1/kv/a", "/v1/catalog/nodes", "/v1/catalog/nodes?index=1&wait=1s", "/v1/kv/a?stream", "/v1/x"] {
            let answer = await self.ask(fixture, from: "10.0.0.1", uri, headers: ["X-Consul-Token": Self.token])
            #expect(answer.hasPrefix("HTTP/1.1 403 ") && answer.contains("use https://"), "\(uri): \(answer)")
        }
        #expect(self.warnings.count == 1)
    }

    @Test(.inOneRole("it uses no node")) func aClientOfThisMachinesOwnAddressIsNotElsewhere() {
        #expect(HTTPAPI.isElsewhere("10.0.0.1", from: "10.0.0.2"))
        #expect(!HTTPAPI.isElsewhere("10.0.0.1", from: "10.0.0.1"))
        #expect(HTTPAPI.isElsewhere("fd00::1", from: "fd00::2"))
        #expect(!HTTPAPI.isElsewhere("fd00::1", from: "fd00::1"))
    }

    @Test(.inOneRole("it uses no node")) func soManyMachinesAreNamedInAnHour() {
        var tokens = ExposedTokens()
        let start = Instant(nanoseconds: 1)
        let first = (0..<1000).count { tokens.isNews("10.0.\($0 / 256).\($0 % 256)", now: start) }
        #expect(first == ExposedTokens.addressesMax)
        let later = start + ExposedTokens.interval
        let again = ["10.0.0.0", "10.0.0.0", "10.0.3.3"].map { tokens.isNews($0, now: later) }
        #expect(again == [true, false, true])
    }
}
