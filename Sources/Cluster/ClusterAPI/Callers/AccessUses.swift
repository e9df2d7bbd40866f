import AccessPolicy
import Protocol
import Registry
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
        // Filtered reads succeed without a permission, and with any name. They must not fill the record.
        if question.action == .read, let name = question.name, !caller.permits(question),
            !caller.permits(AccessQuestion(.read, question.resource, .named(name)))
        {
            return
        }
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
        /// When `day` has begun, in seconds since 1970.
        var began: UInt64
        /// The last report of each node, in seconds since 1970.
        var nodes: [String: UInt64] = [:]
        /// The accessors that may belong to no token: they are new here, or their tokens have changed.
        var doubted: Set<String> = []

        /// - Parameter last: the time of the last use.
        mutating func add(_ use: AccessUse, count: UInt64, last: UInt64, from node: String?) {
            var use = use
            // A node knows only what it was asked itself.
            if use.user.accessor.isEmpty, let node, use.user.node.isEmpty { use.user.node = node }
            self.day.add(use, count: count, at: last)
            let (accessor, known): (String, Int) = (use.user.accessor, self.tokens.hours.count)
            if !accessor.isEmpty { self.tokens.note(accessor, at: last) }
            if self.tokens.hours.count > known { self.doubted.insert(accessor) }
        }

        /// A use that a node could not count may have been the only one of its token.
        mutating func noteLost(_ count: UInt64, at time: UInt64) {
            self.day.noteLost(count, at: time)
            if count > 0 { self.tokens.noteLoss(at: time) }
        }

        mutating func join(_ other: TokenUses, at time: UInt64) {
            for accessor in other.hours.keys where self.tokens.hours[accessor] == nil { self.doubted.insert(accessor) }
            self.tokens.join(other, at: time)
        }

        mutating func noteReport(of node: String, at time: UInt64) {
            self.nodes.makeRoom(for: node, within: AccessUseStore.mostNodes) { $0 }
            self.nodes[node] = time
        }
    }

    private static let mostNodes = 20_000

    private let state: Mutex<State>
    private let changes: Mutex<DocumentChanges> = Mutex(DocumentChanges(kind: AccessToken.kind))

    /// - Parameter time: now, in seconds since 1970.
    public init(at time: UInt64) { self.state = Mutex(State(tokens: TokenUses(since: time), began: time)) }

    /// - Parameters:
    ///   - node: who reports. Nil for another server, which tells only about tokens.
    ///   - time: now, in seconds since 1970.
    public func merge(_ report: AccessUseReport, from node: String?, at time: UInt64) {
        self.state.withLock { state in
            if let node { state.noteReport(of: node, at: time) }
            for row in report.uses {
                if let use = row.use { state.add(use, count: row.count, last: min(row.last, time), from: node) }
            }
            state.noteLost(report.lost, at: time)
            if let tokens = report.tokens { state.join(tokens, at: time) }
        }
    }

    /// Takes what was used on this server. It needs no rows, which are made for the wire.
    fileprivate func merge(
        _ uses: [(use: AccessUse, count: UInt64)], lost: UInt64, from node: String, at time: UInt64
    ) {
        self.state.withLock { state in
            state.noteReport(of: node, at: time)
            for (use, count) in uses { state.add(use, count: count, last: time, from: node) }
            state.noteLost(lost, at: time)
        }
    }

    /// - Parameter time: in seconds since 1970.
    public func report(since time: UInt64) -> AccessUseReport {
        self.state.withLock { state in
            var report = AccessUseReport()
            (report.uses, report.lost) = state.day.rows(since: time)
            (report.tokens, report.began) = (state.tokens, state.began)
            report.nodes = state.nodes.filter { $0.value >= time }
            return report
        }
    }

    public var tokens: TokenUses { self.state.withLock { $0.tokens } }

    /// The number of rights, tokens and nodes in the record.
    public var size: Int { self.state.withLock { $0.day.count + $0.tokens.hours.count + $0.nodes.count } }

    /// Forgets what is more than a day older than `time`, in seconds since 1970.
    public func forget(before time: UInt64) {
        self.state.withLock { state in
            state.day.forget(before: time)
            state.nodes = state.nodes.filter { $0.value + 86_400 >= time }
        }
    }

    /// Forgets deleted tokens. It looks only at tokens that have changed or were first named since the last call.
    /// - Parameters:
    ///   - registry: this server's state. It may lack a new token that was used at another server.
    ///   - newest: gives a state with all writes before its call, or nil if there is none now.
    public func forgetDeletedTokens(in registry: Registry, newest: () async -> Registry?) async {
        let changed: [Document] = self.changes.withLock { $0.take(from: registry).old }
        let doubted: Set<String> = self.state.withLock { state in
            defer { state.doubted = [] }
            return state.doubted.union(changed.lazy.map(\.name))
        }
        func missing(_ accessors: Set<String>, in registry: Registry) -> Set<String> {
            accessors.filter {
                $0 != ReservedID.anonymous && registry.document(AccessToken.kind, namedExactly: $0).value == nil
            }
        }
        let absent: Set<String> = missing(doubted, in: registry)
        if absent.isEmpty { return }
        guard let newest = await newest() else { return self.state.withLock { $0.doubted.formUnion(absent) } }
        let deleted: Set<String> = missing(absent, in: newest)
        self.state.withLock { state in
            // A token that `registry` never shows would not count as changed when it is deleted.
            state.doubted.formUnion(absent.subtracting(deleted))
            state.day.forget(deleted)
            state.tokens.forget(deleted)
        }
    }

    /// The content for a file, and back.
    public var stored: AccessUseReport {
        self.state.withLock { state in
            var report = AccessUseReport()
            report.uses = state.day.stored
            (report.tokens, report.began) = (state.tokens, state.began)
            report.nodes = state.nodes
            return report
        }
    }

    /// - Parameter time: now, in seconds since 1970.
    public func restore(_ stored: AccessUseReport, at time: UInt64) {
        self.state.withLock { state in
            state.day.add(stored: stored.uses)
            state.began = min(state.began, stored.began ?? stored.tokens?.since ?? time)
            state.doubted.formUnion(stored.uses.lazy.compactMap(\.accessor))
            if let tokens = stored.tokens { state.join(tokens, at: time) }
            state.nodes.merge(stored.nodes ?? [:]) { max($0, $1) }
        }
    }
}
