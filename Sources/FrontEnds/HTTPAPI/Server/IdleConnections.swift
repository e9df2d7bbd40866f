import NIOCore
import NIOSSL
import Synchronization

/// Makes room for new connections. The address with the most idle ones loses its oldest.
final class IdleConnections: Sendable {
    /// One connection. Its handlers say when it has no request.
    final class Mark: Sendable {
        /// In nanoseconds of uptime. It is only a hint, which the connection's event loop checks again.
        fileprivate let since: Atomic<UInt64> = Atomic(NIODeadline.now().uptimeNanoseconds)

        func noteIdle(since time: NIODeadline) { self.since.store(time.uptimeNanoseconds, ordering: .relaxed) }
        func noteBusy() { self.since.store(.max, ordering: .relaxed) }
    }

    private struct Entry {
        let channel: any Channel
        let address: String
        let mark: Mark
    }

    private struct State {
        var open: [ObjectIdentifier: Entry] = [:]
        /// The places of the last search that no new connection has taken. They may still be closing.
        var freed: Int = 0
        var hasFound: Bool = false
        var searched: NIODeadline = .distantPast
    }

    private let shortest: TimeAmount
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter shortest: a connection that was used within this time stays. Its next request may be on its way.
    init(idleFor shortest: TimeAmount) { self.shortest = shortest }

    func add(_ channel: any Channel, of address: String) -> Mark {
        let (id, mark): (ObjectIdentifier, Mark) = (ObjectIdentifier(channel), Mark())
        self.state.withLock { $0.open[id] = Entry(channel: channel, address: address, mark: mark) }
        channel.closeFuture.whenComplete { _ in self.state.withLock { $0.open[id] = nil } }
        return mark
    }

    /// - Parameter report: gets the address that loses connections.
    /// - Returns: true if a new connection may take the place of an idle one.
    func makeRoom(report: (String) -> Void) -> Bool {
        let now: NIODeadline = .now()
        let latest: UInt64 = (now - self.shortest).uptimeNanoseconds
        let evicted: [Entry]? = self.state.withLock { state in
            var evicted: [Entry] = []
            if now > state.searched + .milliseconds(100) || state.freed == 0 && state.hasFound {
                evicted = Self.choose(among: state.open.values, idleSince: latest)
                (state.freed, state.hasFound, state.searched) = (evicted.count, !evicted.isEmpty, now)
                for entry in evicted { state.open[ObjectIdentifier(entry.channel)] = nil }
            }
            if state.freed == 0 { return nil }
            state.freed -= 1
            return evicted
        }
        guard let evicted else { return false }
        if let first: Entry = evicted.first { report(first.address) }
        for entry in evicted {
            entry.channel.eventLoop.execute {
                let unsent: Int = (try? entry.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
                if unsent > 0, entry.mark.since.load(ordering: .relaxed) != .max { entry.mark.noteIdle(since: .now()) }
                if entry.mark.since.load(ordering: .relaxed) <= latest { return Self.close(entry.channel) }
                if entry.channel.isActive { self.state.withLock { $0.open[ObjectIdentifier(entry.channel)] = entry } }
            }
        }
        return true
    }

    /// The addresses with the most lose a quarter at once, so that the next connections need no search.
    private static func choose(among all: some Sequence<Entry>, idleSince latest: UInt64) -> [Entry] {
        var idle: [String: [(since: UInt64, entry: Entry)]] = [:]
        for entry in all {
            let since: UInt64 = entry.mark.since.load(ordering: .relaxed)
            if since <= latest { idle[entry.address, default: []].append((since, entry)) }
        }
        let kept: Int = (idle.values.map(\.count).max() ?? 0) * 3 / 4
        let count: Int = min(idle.values.reduce(0) { $0 + $1.count } / 4 + 1, 1024)
        let excess: [(since: UInt64, entry: Entry)] = idle.values.flatMap {
            $0.sorted { $0.since < $1.since }.dropLast(kept)
        }
        return excess.sorted { $0.since < $1.since }.prefix(count).map(\.entry)
    }

    /// TLS would wait for the client's goodbye, and a leaked connection sends none.
    private static func close(_ channel: any Channel) {
        let tls: ChannelHandlerContext? = try? channel.pipeline.syncOperations.context(
            handlerType: NIOSSLServerHandler.self)
        if let tls { tls.close(promise: nil) } else { channel.close(promise: nil) }
    }
}
