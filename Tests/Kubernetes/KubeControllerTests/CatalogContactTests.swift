import KubeController
import Logging
import Testing

@Suite struct CatalogContactTests {
    private struct Refused: Error {}

    /// Only its third request succeeds.
    private actor Catalog {
        var requests: Int = 0

        func respond() throws {
            self.requests += 1
            if self.requests != 3 { throw Refused() }
        }
    }

    @Test(arguments: [true, false]) func aShortFailureEndsNoWait(untilReachable: Bool) async {
        let catalog = Catalog()
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let contact = CatalogContact(
            interval: .milliseconds(1), patience: .seconds(3), logger: logger, probe: { try await catalog.respond() })
        let began: ContinuousClock.Instant = .now
        await contact.wait(untilReachable: untilReachable)
        let waited: Duration = began.duration(to: ContinuousClock.now)
        let requests: Int = await catalog.requests
        if untilReachable {
            #expect(requests == 3)
        } else {
            #expect(waited >= Duration.seconds(3))
        }
    }
}
