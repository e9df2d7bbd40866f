import AgentRoutes
import Logging
import NIOCore
import Synchronization

/// The clients that follow the log over the API.
public final class LogFollowers: Sendable {
    static let shared = LogFollowers()
    /// The maximum number of followers. More are rejected.
    public static let most = 64
    /// Stored, because `allCases` creates a new array each time and every request needs the level.
    static let levels = Logger.Level.allCases

    private struct State {
        var followers: [Int: Follower.Inbox] = [:]
        var lastID = 0
    }

    public init() {}

    private let state = Mutex(State())
    /// The lowest level that any client follows, as an index in `Logger.Level.allCases`. It equals the number of levels
    /// when nobody follows.
    private let lowest = Atomic(LogFollowers.levels.count)

    /// Nil when nobody follows.
    public var level: Logger.Level? {
        let place = self.lowest.load(ordering: .relaxed)
        return place < Self.levels.count ? Self.levels[place] : nil
    }

    /// Nil when the maximum number of followers is reached.
    public func follow(_ level: Logger.Level, asJSON: Bool) -> Follower? {
        self.state.withLock { state in
            if state.followers.count >= Self.most { return nil }
            state.lastID += 1
            let inbox = Follower.Inbox(level: level, isJSON: asJSON)
            state.followers[state.lastID] = inbox
            self.noteLowest(state)
            return Follower(inbox) { [weak self, id = state.lastID] in self?.forget(id) }
        }
    }

    private func forget(_ id: Int) {
        self.state.withLock { state in
            state.followers[id] = nil
            self.noteLowest(state)
        }
    }

    private func noteLowest(_ state: State) {
        let places = state.followers.values.compactMap { Self.levels.firstIndex(of: $0.level) }
        self.lowest.store(places.min() ?? Self.levels.count, ordering: .relaxed)
    }

    /// - Parameter line: creates the line in JSON or text form, without a line break.
    public func tell(_ level: Logger.Level, _ line: (_ asJSON: Bool) -> String) {
        let inboxes = self.state.withLock { state in state.followers.values.filter { $0.level <= level } }
        for inbox in inboxes { inbox.put(line(inbox.isJSON)) }
    }
}

/// One client that follows the log.
public final class Follower: LogFollower {
    public static let mostBytes = 256 * 1024

    /// A bounded buffer for lines that the client has not read yet.
    final class Inbox: Sendable {
        let level: Logger.Level
        let isJSON: Bool
        private let state = Mutex(State())
        private let wake = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

        private struct State {
            var bytes = ByteBuffer()
            var missed = 0
        }

        init(level: Logger.Level, isJSON: Bool) {
            self.level = level
            self.isJSON = isJSON
        }

        func put(_ line: String) {
            self.state.withLock { state in
                if state.bytes.readableBytes + line.utf8.count >= Follower.mostBytes {
                    state.missed += 1
                } else {
                    state.bytes.writeString(line)
                    state.bytes.writeInteger(UInt8(ascii: "\n"))
                }
            }
            self.wake.continuation.yield()
        }

        func take() async -> ByteBuffer? {
            var turns = self.wake.stream.makeAsyncIterator()
            while await turns.next() != nil {
                let (bytes, missed) = self.state.withLock { state in
                    defer { state = State() }
                    return (state.bytes, state.missed)
                }
                if bytes.readableBytes == 0 { continue }
                return missed == 0 ? bytes : self.telling(missed, after: bytes)
            }
            return nil
        }

        private func telling(_ missed: Int, after bytes: ByteBuffer) -> ByteBuffer {
            var bytes = bytes
            bytes.writeString(
                self.isJSON
                    ? #"{"@level":"warn","@message":"lines were missed","@module":"monitor","count":"\#(missed)"}"#
                        + "\n"
                    : "[WARN]  monitor: lines were missed: count=\(missed)\n")
            return bytes
        }
    }

    private let inbox: Inbox
    private let end: @Sendable () -> Void

    init(_ inbox: Inbox, end: @escaping @Sendable () -> Void) {
        self.inbox = inbox
        self.end = end
    }

    deinit { self.end() }

    public func next() async -> ByteBuffer? { await self.inbox.take() }
}
