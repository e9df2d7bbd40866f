import NIOCore
import NIOPosix

/// Real agents have a processor each. Here, thousands of handshakes at once would make all other agents miss their deadlines. So a
/// search begins only while this process keeps up. The wait counts towards the measured time.
actor SearchQueue {
    static let shared: SearchQueue = .init()

    private var waiting: ArraySlice<CheckedContinuation<Void, Never>> = []

    func wait() async {
        if self.waiting.isEmpty { Task { await self.release() } }
        await withCheckedContinuation { self.waiting.append($0) }
    }

    private func release() async {
        while !self.waiting.isEmpty {
            let began: ContinuousClock.Instant = .now
            try? await Task.sleep(for: .milliseconds(5))
            for loop in Array(MultiThreadedEventLoopGroup.singleton.makeIterator()) { try? await loop.submit {}.get() }
            if began.duration(to: .now) > .milliseconds(200) { continue }
            for _ in 0..<6 { self.waiting.popFirst()?.resume() }
        }
    }
}
