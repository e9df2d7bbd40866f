import ClusterAPI
import Protocol
import Synchronization
import Units

/// Lets equal reads of a client agent share one call to its server.
///
/// A read never takes the response of a call that was sent before the read arrived. It waits for that call to end, and shares the
/// next one. So it stays linearizable. A read waits only for a call that has just begun, and fails with it.
public final class SharedReads: Sendable {
    public typealias Outcome = Result<PeerHTTPResponse, ClusterError>
    private typealias Waiter = CheckedContinuation<Turn, Never>

    private enum Turn {
        /// Make the next call, for these reads too.
        case call(for: [Waiter])
        case callAlone
        case done(Outcome)
    }

    /// For each call under way: the reads that have arrived since it was sent.
    private let waiting: Mutex<[[UInt8]: (sent: Instant, reads: [Waiter])]> = Mutex([:])
    private let now: @Sendable () -> Instant

    /// An older call may be waiting for servers that are away. Its time would be over before that of the read.
    private static var greatestAge: Nanoseconds { .milliseconds(20) }

    public init(now: @escaping @Sendable () -> Instant) { self.now = now }

    /// The number of reads that wait for the next call.
    public var count: Int { self.waiting.withLock { $0.values.reduce(0) { $0 + $1.reads.count } } }

    /// - Parameters:
    ///   - request: a GET that does not wait for a change. Reads are equal if their targets and all their headers are.
    ///   - send: makes the call.
    public func outcome(of request: PeerHTTPRequest, _ send: () async -> Outcome) async -> Outcome {
        let key: [UInt8] = Self.key(of: request)
        switch await self.turn(for: key) {
        case .done(let outcome): return outcome
        case .callAlone: return await send()
        case .call(let others):
            let outcome: Outcome = await send()
            self.finish(key, with: outcome, for: others)
            return outcome
        }
    }

    private func turn(for key: [UInt8]) async -> Turn {
        await withCheckedContinuation { (waiter: Waiter) in
            let now: Instant = self.now()
            let turn: Turn? = self.waiting.withLock { waiting in
                guard let sent = waiting[key]?.sent else {
                    waiting[key] = (now, [])
                    return .call(for: [])
                }
                if now.since(sent) > Self.greatestAge { return .callAlone }
                waiting[key]?.reads.append(waiter)
                return nil
            }
            if let turn { waiter.resume(returning: turn) }
        }
    }

    private func finish(_ key: [UInt8], with outcome: Outcome, for others: [Waiter]) {
        let (isShared, hasFailed): (Bool, Bool) =
            switch outcome {
            // A response in parts can be fetched only once.
            case .success(let response): (!response.headers.contains { $0.name == ForwardedHeader.parts }, false)
            // A client that goes away says nothing about the servers.
            case .failure: (!Task.isCancelled, !Task.isCancelled)
            }
        let next: [Waiter] = self.waiting.withLock { waiting in
            let next: [Waiter] = waiting.removeValue(forKey: key)?.reads ?? []
            if !next.isEmpty, !hasFailed { waiting[key] = (self.now(), []) }
            return next
        }
        if hasFailed {
            // Otherwise they would wait twice as long for servers that are away.
            for waiter in next { waiter.resume(returning: .done(outcome)) }
        } else {
            next.first?.resume(returning: .call(for: Array(next.dropFirst())))
        }
        for waiter in others { waiter.resume(returning: isShared ? .done(outcome) : .callAlone) }
    }

    private static func key(of request: PeerHTTPRequest) -> [UInt8] {
        var key: [UInt8] = Array(request.target.utf8)
        for header in request.headers {
            for text in [header.name, header.value] {
                // No text has this byte.
                key.append(.max)
                key.append(contentsOf: text.utf8)
            }
        }
        return key
    }
}
