import NIOCore
import Testing
import Threads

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

    @Test func aWarningReturnsAfterItsInterval() {
        let throttle = LogThrottle(every: .minutes(1))
        let start = NIODeadline.now()
        #expect((0..<130).filter { throttle.isNew("full", now: start + .seconds(Int64($0))) } == [0, 60, 120])
    }
}
