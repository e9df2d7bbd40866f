import AccessPolicy
import Protocol
import Synchronization
import Units

/// Records which rights are used on this node, and by whom. HTTP, DNS and xDS note each request once: what it asks for,
/// not each row of the answer.
public final class AccessUses: Sendable {
    private let table = Mutex(AccessUseTable())
    private let seed: UInt64
    private let node: String
    /// What the cluster's nodes have reported. Nil on a client agent.
    public let store: AccessUseStore?

    public init(node: String, store: AccessUseStore? = nil, seed: UInt64 = .random(in: .min ... .max)) {
        self.node = node
        self.store = store
        self.seed = seed
    }

    /// Call this for rights that the caller has. What is refused today need not be allowed tomorrow.
    /// - Parameters:
    ///   - node: the node that the request arrived at; nil for this one.
    ///   - address: the client's address, which counts only for callers without a token. Empty for programs on that node.
    public func note(
        _ question: AccessQuestion, by caller: Caller, _ interface: AccessUser.Interface = .http,
        at node: String? = nil,
        from address: String = ""
    ) {
        if caller.kind == .recovery { return }
        var mark = AccessUseMark(seed: self.seed)
        if caller.kind == .token {
            mark.mix(caller.accessor)
        } else {
            mark.mix(interface.number)
            if let node { mark.mix(node) }
            if !address.isEmpty { mark.mix(address) }
        }
        mark.mix(question)
        if self.table.withLock({ $0.count(mark) }) { return }
        let use = AccessUse(caller.user(interface, node: node ?? self.node, address: address), question)
        self.table.withLock { $0.add(mark, use) }
    }

    /// Records that an agent has written its own services. A service without a token is noted by its agent.
    public func note(registrations command: LogCommand, by caller: Caller) {
        guard caller.kind == .token else { return }
        switch command.kind {
        case .register(let register) where register.hasService:
            self.note(.write(.service, register.service.name), by: caller, .registration)
        case .batch(let batch): for command in batch.commands { self.note(registrations: command, by: caller) }
        default: break
        }
    }

    /// On a server: moves what was used here into the store.
    /// - Parameter time: now, in seconds since 1970.
    public func enter(at time: UInt64) {
        guard let store = self.store else { return }
        let found = self.table.withLock { $0.collect() }
        store.merge(found.uses, lost: found.lost, from: self.node, at: time)
    }

    /// What was used since the last call.
    /// - Parameter time: now, in seconds since 1970.
    public func collect(at time: UInt64) -> AccessUseReport {
        let found = self.table.withLock { $0.collect() }
        var report = AccessUseReport()
        report.uses = found.uses.map { AccessUseRow($0.use, count: $0.count, last: time) }
        report.lost = found.lost
        return report
    }
}

extension AccessUser.Interface {
    fileprivate var number: UInt64 {
        switch self {
        case .http: 0
        case .dns: 1
        case .proxy: 2
        case .registration: 3
        }
    }
}

/// What a server knows about the uses of rights: the last day of this server and of its agents, and the last use of each
/// token of the cluster.
public final class AccessUseStore: Sendable {
    private struct State {
        var day = AccessDay()
        var tokens: TokenUses
        /// The last report of each node, in seconds since 1970.
        var nodes: [String: UInt64] = [:]

        /// - Parameter last: the time of the last use.
        mutating func add(_ use: AccessUse, count: UInt64, last: UInt64, from node: String?) {
            var use = use
            // A node knows only what it was asked itself.
            if use.user.accessor.isEmpty, let node, use.user.node.isEmpty { use.user.node = node }
            self.day.add(use, count: count, at: last)
            if !use.user.accessor.isEmpty { self.tokens.note(use.user.accessor, at: last) }
        }

        mutating func noteReport(of node: String, at time: UInt64) {
            if self.nodes[node] != nil || self.nodes.count < AccessUseStore.mostNodes { self.nodes[node] = time }
        }
    }

    private static let mostNodes = 20_000

    private let state: Mutex<State>

    /// - Parameter time: now, in seconds since 1970.
    public init(at time: UInt64) { self.state = Mutex(State(tokens: TokenUses(since: time))) }

    /// - Parameters:
    ///   - node: who reports. Nil for another server, which tells only about tokens.
    ///   - time: now, in seconds since 1970.
    public func merge(_ report: AccessUseReport, from node: String?, at time: UInt64) {
        self.state.withLock { state in
            if let node { state.noteReport(of: node, at: time) }
            for row in report.uses {
                if let use = row.use { state.add(use, count: row.count, last: min(row.last, time), from: node) }
            }
            state.day.noteLost(report.lost, at: time)
            if let tokens = report.tokens { state.tokens.join(tokens) }
        }
    }

    /// Takes what was used on this server. It needs no rows, which are made for the wire.
    fileprivate func merge(
        _ uses: [(use: AccessUse, count: UInt64)], lost: UInt64, from node: String, at time: UInt64
    ) {
        self.state.withLock { state in
            state.noteReport(of: node, at: time)
            for (use, count) in uses { state.add(use, count: count, last: time, from: node) }
            state.day.noteLost(lost, at: time)
        }
    }

    /// - Parameter time: in seconds since 1970.
    public func report(since time: UInt64) -> AccessUseReport {
        self.state.withLock { state in
            var report = AccessUseReport()
            (report.uses, report.lost) = state.day.rows(since: time)
            report.tokens = state.tokens
            report.nodes = state.nodes.filter { $0.value >= time }
            return report
        }
    }

    public var tokens: TokenUses { self.state.withLock { $0.tokens } }

    /// Forgets what is older than a day, and deleted tokens.
    public func tidy(at time: UInt64, isThere: (String) -> Bool) {
        self.state.withLock { state in
            state.day.forget(before: time)
            state.tokens.keep(only: isThere)
            state.nodes = state.nodes.filter { $0.value + 86_400 >= time }
        }
    }

    /// The content for a file, and back.
    public var stored: AccessUseReport {
        self.state.withLock { state in
            var report = AccessUseReport()
            report.uses = state.day.stored
            report.tokens = state.tokens
            report.nodes = state.nodes
            return report
        }
    }

    public func restore(_ stored: AccessUseReport) {
        self.state.withLock { state in
            state.day.add(stored: stored.uses)
            if let tokens = stored.tokens { state.tokens.join(tokens) }
            state.nodes.merge(stored.nodes ?? [:]) { max($0, $1) }
        }
    }
}
