import NIOCore
import Testing
import Transport

struct LogThrottleTests {
    @Test func aFullThrottleForgetsOnlyItsOldestAddresses() {
        let throttle = LogThrottle()
        func isNew(_ number: Int) -> Bool {
            throttle.isNew("refused", of: "\(number)", now: .uptimeNanoseconds(UInt64(number)))
        }
        #expect((0..<33_000).allSatisfy(isNew))
        #expect(!(10_000..<33_000).contains(where: isNew))
        #expect(isNew(0))
    }
}
