import NIOCore
import Protocol
import Units

/// The unanswered calls of one connection. `PeerConnection` protects this value with a lock and runs the completions
/// after it has released the lock.
struct CallTable: Sendable {
    typealias Completion = @Sendable (Result<PeerResponse, TransportError>) -> Void

    struct Call: Sendable {
        /// The encoded request; nil once it has been written.
        var request: [UInt8]?
        let deadline: NIODeadline
        let completion: Completion

        var isSent: Bool { self.request == nil }
    }

    private var calls: [UInt64: Call] = [:]
    /// The numbers of the calls to write, in order. Calls that have ended meanwhile are skipped.
    private var unsent: CircularBuffer<UInt64> = []
    private(set) var unsentBytes = 0
    private var cancels: CircularBuffer<UInt64> = []
    private(set) var lastNumber: UInt64 = 0

    var count: Int { self.calls.count }
    var unsentCount: Int { self.unsent.count }
    var hasSomethingToWrite: Bool { !self.unsent.isEmpty || !self.cancels.isEmpty }

    /// Adds a call and returns its number. Throws `.overloaded` when there are too many.
    mutating func add(
        _ request: [UInt8], deadline: NIODeadline, settings: TransportSettings, completion: @escaping Completion
    ) throws(TransportError) -> UInt64 {
        guard self.calls.count < settings.callsMax else {
            throw .overloaded("\(self.calls.count) requests are already waiting for a response")
        }
        guard self.unsentBytes + request.count <= settings.callQueueBytes.rawValue else {
            throw .overloaded("\(self.unsentBytes) bytes are already waiting to be sent")
        }
        self.lastNumber += 1
        self.calls[self.lastNumber] = Call(request: request, deadline: deadline, completion: completion)
        self.unsent.append(self.lastNumber)
        self.unsentBytes += request.count
        return self.lastNumber
    }

    /// The next request to write. It counts as sent from now on.
    mutating func nextToSend() -> (number: UInt64, request: [UInt8])? {
        while let number = self.unsent.popFirst() {
            guard var call = self.calls[number], let request = call.request else { continue }
            call.request = nil
            self.calls[number] = call
            self.unsentBytes -= request.count
            return (number, request)
        }
        return nil
    }

    mutating func nextCancel() -> UInt64? { self.cancels.popFirst() }

    /// Removes an answered call. Nil when nobody waits for the answer any more.
    mutating func answered(_ number: UInt64) -> Completion? { self.remove(number)?.completion }

    /// Removes a call whose caller has given up. If the request may have been sent, the other side gets a cancel message.
    mutating func abandon(_ number: UInt64) -> Call? {
        guard let call = self.remove(number) else { return nil }
        if call.isSent {
            self.cancels.append(number)
        } else if self.unsent.count > 2 * self.calls.count + 64 {
            // Remove the numbers of ended calls, so that they do not pile up while nothing can be written.
            self.unsent.removeAll { self.calls[$0] == nil }
        }
        return call
    }

    /// Removes every call whose deadline has passed. Also returns the earliest deadline of the remaining calls.
    mutating func expire(at now: NIODeadline) -> (expired: [Call], next: NIODeadline?) {
        self.calls.releaseSpareRoom()
        var expired: [UInt64] = []
        var next: NIODeadline?
        for (number, call) in self.calls {
            if call.deadline <= now {
                expired.append(number)
            } else {
                next = min(next ?? call.deadline, call.deadline)
            }
        }
        return (expired.sorted().compactMap { self.abandon($0) }, next)
    }

    /// The numbers of the calls that have been written.
    var sent: [UInt64] { self.calls.filter(\.value.isSent).keys.sorted() }

    func contains(_ number: UInt64) -> Bool { self.calls[number] != nil }

    /// The connection is lost, so all calls end.
    mutating func removeAll() -> [Call] {
        let all = self.calls.sorted { $0.key < $1.key }.map(\.value)
        self.calls.removeAll()
        self.unsent.removeAll()
        self.unsentBytes = 0
        self.cancels.removeAll()
        return all
    }

    private mutating func remove(_ number: UInt64) -> Call? {
        guard let call = self.calls.removeValue(forKey: number) else { return nil }
        if let request = call.request { self.unsentBytes -= request.count }
        return call
    }
}
