import ClusterAPI
import Protocol
import Synchronization

/// Lets equal reads of a client agent share one call to its server.
///
/// A read never takes the response of a call that was sent before the read arrived. It waits for that call to end, and shares the
/// next one. So it stays linearizable.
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
    private let waiting: Mutex<[[UInt8]: [Waiter]]> = Mutex([:])

    public init() {}

    /// The number of reads that wait for the next call.
    public var count: Int { self.waiting.withLock { $0.values.reduce(0) { $0 + $1.count } } }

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
            let isFirst: Bool = self.waiting.withLock { waiting in
                if waiting[key]?.append(waiter) != nil { return false }
                waiting[key] = []
                return true
            }
            if isFirst { waiter.resume(returning: .call(for: [])) }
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
            let next: [Waiter] = waiting.removeValue(forKey: key) ?? []
            if !next.isEmpty, !hasFailed { waiting[key] = [] }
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
