import Protocol
import Units

/// Decides from the log alone which writes the cluster must carry out. A write is carried out exactly once, whenever it
/// arrives. There are two exceptions: the requester no longer waits for it, or the requester was silent for so long that its
/// results were deleted. Such a request gets the answer that its result is forgotten, even if it was never carried out.
struct RetryWindows {
    private struct Window {
        var client: UInt64
        /// Writes with this sequence number or a lower one are no longer applied.
        var floor: UInt64 = 0
        /// The applied writes whose results are still stored, in ascending order, all above the floor.
        var applied: [UInt64] = []
        /// The wall time of the client's latest request.
        var heard: UInt64 = 0
    }
    /// The windows, in order of the clients' numbers.
    private var windows: [Window] = []
    /// The next client to check.
    private var turn: UInt64 = 0

    /// The silence in nanoseconds after which results are deleted.
    static let timeLimit: UInt64 = 3600 * SwarmOptions.second
    /// How many entries lie between two checks, how many clients each check covers, and how many results it deletes per client.
    static let (entriesBetween, clientsAtOnce, resultsAtOnce) = (UInt64(16), 4, 64)

    /// Processes a committed command.
    ///
    /// - Returns: true if it must be carried out.
    mutating func commit(_ envelope: LogEnvelope, at index: UInt64) -> Bool {
        let isFresh = self.settle(envelope)
        if index % Self.entriesBetween == 0 { self.giveUp(now: envelope.wallTimeNs) }
        return isFresh
    }

    private func place(of client: UInt64) -> Int {
        self.windows.firstIndex { $0.client >= client } ?? self.windows.count
    }

    private mutating func settle(_ envelope: LogEnvelope) -> Bool {
        let sequence = envelope.sequence
        guard envelope.client > 0, sequence > 0 else { return true }
        let place = self.place(of: envelope.client)
        if place == self.windows.count || self.windows[place].client != envelope.client {
            self.windows.insert(Window(client: envelope.client), at: place)
        }
        let later = self.windows[place].applied.firstIndex { $0 >= sequence } ?? self.windows[place].applied.count
        let isKnown = later < self.windows[place].applied.count && self.windows[place].applied[later] == sequence
        let isFresh = sequence > self.windows[place].floor && !isKnown
        if isFresh { self.windows[place].applied.insert(sequence, at: later) }
        self.windows[place].heard = envelope.wallTimeNs
        let lowest = min(sequence, envelope.lowestOutstanding)
        if lowest > self.windows[place].floor + 1 {
            self.windows[place].floor = lowest - 1
            self.windows[place].applied.removeAll { $0 < lowest }
        }
        return isFresh
    }

    /// Raises the floor to the highest deleted result.
    private mutating func giveUp(now: UInt64) {
        let first = self.place(of: self.turn)
        let next = first + Self.clientsAtOnce
        for place in first..<min(next, self.windows.count) where now > self.windows[place].heard + Self.timeLimit {
            let going = self.windows[place].applied.prefix(Self.resultsAtOnce)
            self.windows[place].floor = going.last ?? self.windows[place].floor
            self.windows[place].applied.removeFirst(going.count)
        }
        self.turn = next < self.windows.count ? self.windows[next].client : 0
    }
}
