import Protocol
import Transport
import Units

/// A connection from a client agent to one server process. As with TCP, data keeps its order, and waits while its direction is cut.
/// Unchecked: a world and everything in it use only one thread.
final class AgentConnection: @unchecked Sendable {
    typealias Completion = (Result<PeerResponse, TransportError>) -> Void

    /// One direction of the connection.
    private struct Pipe {
        var waiting: [() -> Void] = []
        var isDue: Bool = false
    }

    let slot: Int
    private unowned let fleet: Fleet
    private let agent: Int
    /// Called once, when the other side ends the connection.
    private let ended: () -> Void
    private var server: SimulatedServer?
    private var calls: [Int: (completion: Completion, work: Task<Void, Never>?)] = [:]
    private var lastCall: Int = 0
    private var pipes: [Fleet.Direction: Pipe] = [.calls: Pipe(), .replies: Pipe()]
    private var isClosed: Bool = false

    init(_ fleet: Fleet, agent: Int, slot: Int, ended: @escaping () -> Void) {
        self.fleet = fleet
        self.agent = agent
        self.slot = slot
        self.ended = ended
    }

    /// - Returns: the number for `cancel`.
    @discardableResult
    func call(_ request: PeerRequest, timeout: Nanoseconds, _ completion: @escaping Completion) -> Int {
        self.lastCall += 1
        let number: Int = self.lastCall
        self.calls[number] = (completion, nil)
        self.fleet.later(timeout.rawValue) { self.finish(number, .failure(.timedOut(sent: true))) }
        self.send(.calls) { self.arrive(request, number) }
        return number
    }

    func cancel(_ number: Int) { self.calls.removeValue(forKey: number)?.work?.cancel() }

    func close() {
        self.isClosed = true
        (self.pipes, self.server) = ([:], nil)
        for number in self.calls.keys.sorted() {
            self.calls[number]?.work?.cancel()
            self.fleet.later(0) { self.finish(number, .failure(.connectionLost(reason: "closed", sent: true))) }
        }
    }

    /// Called often. The agent hears of the end of the server's process, unless the replies are cut.
    func look() {
        if self.server?.isOver == true { self.reset() }
        for direction in Fleet.Direction.allCases { self.flush(direction) }
    }

    private func reset() {
        self.send(.replies) {
            self.close()
            self.ended()
        }
    }

    private func finish(_ number: Int, _ result: Result<PeerResponse, TransportError>) {
        guard let call = self.calls.removeValue(forKey: number) else { return }
        call.work?.cancel()
        call.completion(result)
    }

    private func arrive(_ request: PeerRequest, _ number: Int) {
        self.server = self.server ?? self.fleet.server(self.slot)
        guard let server = self.server, !server.isOver else { return self.reset() }
        guard self.calls[number] != nil else { return }
        let work: Task<Void, Never> = server.answer(request, ofAgent: self.agent) { response in
            self.send(.replies) { self.finish(number, .success(response)) }
        }
        self.calls[number]?.work = work
    }

    private func send(_ direction: Fleet.Direction, _ arrival: @escaping () -> Void) {
        self.pipes[direction]?.waiting.append(arrival)
        self.flush(direction)
    }

    private func flush(_ direction: Fleet.Direction) {
        guard let pipe = self.pipes[direction], !pipe.waiting.isEmpty, !pipe.isDue, self.isOpen(direction) else {
            return
        }
        self.pipes[direction]?.isDue = true
        self.fleet.later(self.fleet.delay) {
            self.pipes[direction]?.isDue = false
            guard self.isOpen(direction), let arrivals = self.pipes[direction]?.waiting else { return }
            self.pipes[direction]?.waiting = []
            for arrival in arrivals where !self.isClosed { arrival() }
        }
    }

    private func isOpen(_ direction: Fleet.Direction) -> Bool {
        !self.fleet.isCut(self.agent, self.slot, direction)
            && (direction == .replies || !self.fleet.isPaused(self.slot))
    }
}
