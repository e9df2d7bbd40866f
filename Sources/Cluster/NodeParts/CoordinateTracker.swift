import ClusterAPI
import Protocol
import Registry
import Synchronization
import Transport
import Units

/// Determines this node's network coordinate. At intervals, it asks all servers for their coordinates and measures the
/// round trips. From that follows the distance between any two nodes, even if they never communicate. This needs at
/// least three servers. With only one, it gives each node's distance to that server.
public final class CoordinateTracker: Sendable {
    private struct State {
        /// Nil until the node's last known coordinate was read.
        var place: Vivaldi?
        /// The servers that are still to be measured in this round.
        var waiting: [String] = []
        var samples: [Vivaldi.Sample] = []
        var nextRound = Instant.start
        var pause = CoordinateTracker.shortestPause
    }

    /// The pause between two rounds. Each is twice as long as the one before.
    private static let shortestPause = Nanoseconds.seconds(5)
    private static let longestPause = Nanoseconds.seconds(600)
    /// The number of measurements. Only the shortest round trip counts, because delays usually have causes other than
    /// the network.
    private static let questions = 3
    private static let timeLimit = Nanoseconds.seconds(1)

    private let surroundings: ClusterSurroundings
    private let state = Mutex(State())

    public init(_ surroundings: ClusterSurroundings) { self.surroundings = surroundings }

    /// The coordinate for other nodes. Nil until `begin`.
    public var coordinate: Coordinate? { self.state.withLock { $0.place?.published } }

    /// - Parameter coordinate: this node's stored coordinate, or nil. Only the first call has an effect.
    public func begin(at coordinate: Coordinate?) {
        self.state.withLock { if $0.place == nil { $0.place = Vivaldi(at: coordinate ?? .origin) } }
    }

    /// The time until `next` may have a server: at least a second, and not much longer than a new server may wait.
    public var rest: Nanoseconds {
        let now = self.surroundings.now()
        return self.state.withLock { state in
            guard state.place != nil, state.waiting.isEmpty else { return .seconds(1) }
            return min(max(state.nextRound.since(now), .seconds(1)), .seconds(30))
        }
    }

    /// The server to measure now, or nil when no measurement is due.
    /// - Parameter shortest: the time between two rounds in a large cluster. They come up to twice as far apart.
    public func next(of servers: [String], atMostEvery shortest: Nanoseconds = .zero) -> String? {
        let now = self.surroundings.now()
        // The delay is random, so that nodes that started together don't measure at the same time.
        let delay = Nanoseconds(self.surroundings.random(max(Self.shortestPause, shortest).rawValue))
        return self.state.withLock { state in
            if state.place == nil { return nil }
            if state.waiting.isEmpty, now >= state.nextRound {
                state.waiting = servers
                state.nextRound = now + max(state.pause, shortest) + delay
                state.pause = min(state.pause + state.pause, Self.longestPause)
            }
            return state.waiting.popLast()
        }
    }

    /// Measures a server, and connects to it if necessary. Servers that don't answer or have no coordinate are skipped.
    public func look(at server: String, through pool: PeerPool) async {
        var request = PeerRequest()
        request.status = PeerStatus()
        var sample: Vivaldi.Sample?
        // The first request may have to wait for the connection, so it is not measured.
        for question in 0...Self.questions {
            let asked = self.surroundings.now()
            let response = await pool.ask(request, of: server, timeout: Self.timeLimit)
            let time = Double(self.surroundings.now().since(asked).rawValue) / 1e9
            guard case .status(let status) = response?.kind, status.hasCoordinate else { break }
            if question == 0 { continue }
            sample = .init(
                coordinate: Coordinate(status.coordinate), roundTrip: min(time, sample?.roundTrip ?? time))
        }
        self.note(sample)
    }

    /// Stores a measurement. After the last server of a round, updates the node's coordinate.
    private func note(_ sample: Vivaldi.Sample?) {
        let direction = (0..<Coordinate.dimensions).map { _ in Double(self.surroundings.random(2000)) - 999.5 }
        self.state.withLock { state in
            if let sample { state.samples.append(sample) }
            guard state.waiting.isEmpty else { return }
            state.place?.move(by: state.samples, direction: direction)
            state.samples = []
        }
    }
}

// MARK: - On the wire

extension Coordinate {
    public init(_ message: PeerCoordinate) {
        self.init(
            vector: message.vector, error: message.error, adjustment: message.adjustment, height: message.height)
    }

    public var message: PeerCoordinate {
        var message = PeerCoordinate()
        message.vector = self.vector
        message.error = self.error
        message.adjustment = self.adjustment
        message.height = self.height
        return message
    }
}
