import Raft
import Units

/// The options of one run. All values are derived from the seed, so that each run tests other situations.
public struct SwarmOptions: Sendable, Equatable {
    public enum Fault: String, Sendable, CaseIterable {
        case crash, crashLeader, powerCut, pause
        case isolate, halves, ring, bridge, oneWay, swizzle, clog
        case slowDisk, stallDisk, fullDisk
        case wipe, amnesia
        case membership, transfer, snapshot
        /// Isolates each leader soon after its election. It returns while the next leader is isolated.
        case carousel
        // Faults that only real storage has.
        case failedWrite, failedSync, rollback
        /// Kills a process, and cuts the power soon after its restart.
        case killThenCut
        /// Kills a process, which then can't read a file or directory when it starts again.
        case blindStart
        /// `clocks` sets the wall clocks, and from then on again at each change of the leader. `sleep` pauses the
        /// leader's process, or all of them, for a long time. Only sessions and locks depend on time.
        case clocks, sleep
        /// Restarts servers with their disks at other addresses: one server, all one after another, or all at once.
        case move
        /// A firewall refuses connections to the leader, which still runs. Some or all others take it for ended.
        case refusal
        /// A link works one way: between a follower and the leader, or between an agent and its servers.
        case oneWayCalls, agentLink
        /// `outage` ends all servers, or all but one, for a long time. An agent restarts meanwhile.
        case agentRestart, outage
        /// A backup is restored under running agents, mostly into new servers.
        case restore
        /// A machine is off for long. `goBack` puts an earlier image of its whole disk back, which may be that of a removed server.
        case switchOff, goBack
        /// An image runs in the place of its original for a while.
        case copy
        /// A server leaves, or an operator removes it or shuts it out.
        case removal

        public static let onlyLevelThree: [Fault] = [.oneWayCalls, .agentLink, .agentRestart, .outage, .restore]
        public static let onlyLevelFour: [Fault] = [.switchOff, .goBack, .copy, .removal]
        public static let aboveLevelTwo: [Fault] = Self.onlyLevelThree + Self.onlyLevelFour
        public static let onlyLevelOne: [Fault] = Self.ofDisks + [.clocks, .sleep, .move]
        fileprivate static let ofDisks: [Fault] = [.failedWrite, .failedSync, .rollback, .killThenCut, .blindStart]
    }

    // Cluster
    public var servers = 3
    /// Servers outside of the cluster that a membership change may add.
    public var spares = 0
    /// The maximum difference between wall clocks.
    public var wallSkew: UInt64 = 2 * second
    public var safetyPhase: UInt64 = 60 * second
    public var clockRates: ClosedRange<Double> = 1...1
    /// How long a server collects inputs before it processes them. 0 means not at all.
    public var gather: UInt64 = 0
    public var applyDelay: UInt64 = 0

    // Clients
    public var clients = 4
    public var keys = 5
    public var thinkTime: UInt64 = 50 * millisecond
    public var readShare = 0.4
    public var staleShare = 0.1
    public var casShare = 0.2
    public var deleteShare = 0.1
    public var timeLimit: UInt64 = 3 * second

    /// The number of writes that are occasionally sent at once. 0 means none.
    public var bulk = 0
    /// Level 1: the number of clients that use sessions and locks, and the number of keys that they lock.
    public var holders = 0
    public var lockKeys = 1

    /// Level 2: the number of clients that wait for changes.
    public var waiters = 0
    /// Level 2: the share of writes that have no sequence number.
    public var unnumberedShare = 0.0
    /// Level 2: the maximum time that a ready task waits for a thread.
    public var hop: UInt64 = 0
    /// Level 2: how long a server tries to complete a write or a read.
    public var writeTimeout: UInt64 = 15 * second
    public var readTimeout: UInt64 = 10 * second

    // Network, per directed link
    public var dropChance = 0.0
    public var duplicateChance = 0.0
    public var corruptChance = 0.0
    public var delay: UInt64 = millisecond
    public var tailChance = 0.0
    public var tailDelay: UInt64 = second
    /// True if each link preserves the order of messages, like TCP.
    public var isOrdered = true

    // Disk
    public var diskLatency: UInt64 = millisecond
    public var diskTailChance = 0.0

    // Faults
    public var faults: [Fault] = []
    public var faultGap: UInt64 = 3 * second
    public var minorityOnly = false

    // Product
    public var raft = RaftSettings()
    /// 0 means that only faults cause snapshots.
    public var snapshotThreshold = 0
    public var trailing = 10
    /// Level 1: the size of the write-ahead log, in pages of 4 KiB, at which it is copied into the database.
    public var checkpointPages = 1_000

    public init() {}

    public static let millisecond: UInt64 = 1_000_000
    public static let second: UInt64 = 1_000_000_000
}

extension SwarmOptions {
    public static func drawn(from seed: UInt64, level: Int) -> SwarmOptions {
        if level == 5 { return Self.ofDatacenters(seed: seed) }
        if level == 4 { return Self.ofPasts(seed: seed) }
        if level == 3 { return Self.ofAgents(seed: seed) }
        var random = SimulationRandom(seed: seed, concern: "options")
        var options = SwarmOptions()
        options.drawCluster(&random, level: level)
        options.drawClients(&random)
        options.drawNetwork(&random)
        options.drawFaults(&random)
        options.drawProduct(&random)
        var refusals = SimulationRandom(seed: seed, concern: "refusals of the leader")
        if refusals.chance(0.4) { options.faults.append(.refusal) }
        // Gaps hide second votes in a term, which the invariants must see.
        if refusals.chance(0.5) { options.raft.termGapMax = 0 }
        if level >= 1 { options.drawLevelOne(&random) }
        if level >= 2 { options.drawLevelTwo(&random) }
        if level >= 1 {
            var random = SimulationRandom(seed: seed, concern: "clocks and sleep")
            options.faults += [.clocks, .sleep].filter { _ in random.chance(0.4) }
            var moves = SimulationRandom(seed: seed, concern: "moves")
            if options.servers > 1, moves.chance(0.25) { options.faults.append(.move) }
        }
        return options
    }

    private mutating func drawCluster(_ random: inout SimulationRandom, level: Int) {
        self.servers = [3, 3, 3, 3, 5, 5, 5, 4, 2, 1][random.below(10)]
        self.spares = [0, 1, 1, 2][random.below(4)]
        self.safetyPhase = random.within(30...80) * Self.second / (level == 0 ? 1 : 2)
        if random.chance(0.3) { self.clockRates = 0.8...1.25 }
        if random.chance(0.4) { self.gather = random.within(50_000...3_000_000) }
        if random.chance(0.3) { self.applyDelay = random.within(100_000...60_000_000) }
    }

    private mutating func drawClients(_ random: inout SimulationRandom) {
        self.clients = random.within(1...8)
        self.keys = random.within(1...10)
        self.thinkTime = random.within(5...200) * Self.millisecond
        self.readShare = Double(random.within(1...6)) / 10
        self.staleShare = random.chance(0.5) ? 0.15 : 0
        self.casShare = Double(random.within(0...4)) / 10
        self.deleteShare = random.chance(0.5) ? 0.1 : 0
        self.timeLimit = random.within(500...4_000) * Self.millisecond
    }

    private mutating func drawNetwork(_ random: inout SimulationRandom) {
        let quality = random.below(10)
        self.delay = quality < 6 ? random.within(200_000...3_000_000) : random.within(3_000_000...60_000_000)
        if random.chance(0.5) { self.dropChance = Double(random.within(0...20)) / 100 }
        if random.chance(0.5) { self.duplicateChance = Double(random.within(0...20)) / 100 }
        if random.chance(0.3) { self.corruptChance = Double(random.within(0...5)) / 100 }
        if random.chance(0.4) { self.tailChance = Double(random.within(1...20)) / 1000 }
        self.tailDelay = random.within(200...4_000) * Self.millisecond
        self.isOrdered = random.chance(0.5)
        self.diskLatency = random.within(50_000...8_000_000)
        if random.chance(0.3) { self.diskTailChance = 0.01 }
    }

    private mutating func drawFaults(_ random: inout SimulationRandom) {
        let share = [0.15, 0.3, 0.5, 0.9][random.below(4)]
        self.faults = Fault.allCases.filter { fault in
            !(Fault.onlyLevelOne + Fault.aboveLevelTwo).contains(fault) && fault != .refusal && random.chance(share)
        }
        // With few members, a run would wait forever for what these faults destroy.
        if self.servers < 3 { self.faults.removeAll { $0 == .wipe || $0 == .amnesia } }
        if self.spares == 0, self.servers < 3 { self.faults.removeAll { $0 == .membership } }
        self.faultGap = random.within(400...8_000) * Self.millisecond
        self.minorityOnly = random.chance(0.4)
    }

    private mutating func drawProduct(_ random: inout SimulationRandom) {
        if random.chance(0.5) {
            let low = max(random.within(150...800), 10 * self.delay / Self.millisecond)
            self.raft.electionTimeoutMin = .milliseconds(low)
            self.raft.electionTimeoutMax = .milliseconds(low * 2)
            self.raft.heartbeatInterval = .milliseconds(max(20, low / 8))
            self.raft.splitVoteRetryMin = .milliseconds(random.within(10...50))
            self.raft.splitVoteRetryMax = .milliseconds(random.within(100...400))
        }
        if random.chance(0.4) { self.raft.inflightMessagesMax = [1, 1, 2, 3, 8][random.below(5)] }
        if random.chance(0.3) { self.raft.inflightBytes = ByteCount(random.within(64...4096)) }
        if random.chance(0.4) { self.raft.appendEntriesMax = [1, 1, 2, 3, 10][random.below(5)] }
        if random.chance(0.3) {
            self.raft.appendBytes = ByteCount(random.within(1...2048))
            self.raft.replayBytes = ByteCount(256 + self.raft.appendBytes.rawValue)
        }
        if random.chance(0.3) { self.raft.cachedBytes = ByteCount(random.within(0...2048)) }
        if random.chance(0.2) { self.raft.uncommittedBytes = ByteCount(random.within(200...4096)) }
        if random.chance(0.2) { self.raft.readsPendingMax = random.within(1...8) }
        if random.chance(0.5) { self.raft.promotionLagMax = random.within(0...50) }
        self.raft.snapshotChunkBytes = ByteCount([16, 64, 200, 4096, 524_288][random.below(5)])
        if random.chance(0.6) { self.snapshotThreshold = random.within(3...60) }
        self.trailing = random.chance(0.3) ? 0 : random.within(0...20)
        self.checkpointPages = [8, 20, 100, 1_000][random.below(4)]
        if random.chance(0.3) {
            // The load is only as much as the limits allow in a few rounds. Otherwise nothing else would get done.
            let isNarrow = self.raft.appendBytes.rawValue < 200 || self.raft.inflightBytes.rawValue < 200
            let window = (isNarrow ? 1 : self.raft.appendEntriesMax) * self.raft.inflightMessagesMax
            self.bulk = min(random.within(10...300), 10 * window)
        }
        // If a single missing server stops all work, use fewer faults and more requests.
        if self.servers < 3 {
            self.clients = max(self.clients, 3)
            self.faultGap = max(self.faultGap, 2_500 * Self.millisecond)
        }
        // If faults come faster than elections end, nothing else happens. One client alone then does too little, too.
        self.faultGap = max(self.faultGap, self.raft.electionTimeoutMin.rawValue)
        if self.faultGap < Self.second { self.clients = max(self.clients, 3) }
        // Collect so many inputs that everything in this time is processed as one batch.
        if random.chance(0.1) { self.gather = random.within(3...150) * Self.millisecond }
    }
}

extension SwarmOptions {
    /// These options are drawn last, so that the options of level 0 stay the same with and without them.
    fileprivate mutating func drawLevelOne(_ random: inout SimulationRandom) {
        // A snapshot of real storage has about 100 kB. In chunks of 16 bytes, its transfer takes 15 seconds. If no log
        // entries are kept and snapshots are frequent, each follower waits for a snapshot most of the time. Then the
        // required work after the repair does not get done, which happened with seed 707.
        self.raft.snapshotChunkBytes = max(self.raft.snapshotChunkBytes, .kibibytes(1))
        self.holders = [0, 2, 3, 3, 4][random.below(5)]
        self.lockKeys = random.within(1...3)
        let seconds: [UInt64] = [2, 2, 300, 7_200]
        self.wallSkew = seconds[random.below(4)] * Self.second
        let share = [0.15, 0.3, 0.5, 0.9][random.below(4)]
        for fault in Fault.ofDisks where random.chance(share) && (fault != .rollback || self.servers >= 3) {
            self.faults.append(fault)
        }
    }
}

extension SwarmOptions {
    /// These options are drawn last, so that the options of level 1 stay the same with and without them.
    fileprivate mutating func drawLevelTwo(_ random: inout SimulationRandom) {
        // Requests take longer at this level, especially if they wait for a leader. A single slow client would do too little.
        self.clients = max(self.clients, 3)
        self.thinkTime = min(self.thinkTime, 100 * Self.millisecond)
        self.waiters = [0, 1, 3, 6][random.below(4)]
        self.unnumberedShare = [0, 0.3, 0.6][random.below(3)]
        self.hop = [0, 20_000, 1_000_000, 20_000_000][random.below(4)]
        // A server may try for longer than its client waits, or for a shorter time.
        self.timeLimit = random.within(1_000...18_000) * Self.millisecond
        if random.chance(0.5) { self.writeTimeout = random.within(1...15) * Self.second }
        if random.chance(0.5) { self.readTimeout = random.within(1...10) * Self.second }
    }
}

extension SwarmOptions {
    /// True if messages go to addresses, so that servers must find each other. Otherwise they go directly to servers.
    var serversMove: Bool { self.faults.contains(.move) }

    /// The names of the clients that use locks, at level 2.
    var holderNames: [String] { (0..<self.holders).map { HTTPClients.holder($0) } }
}

extension SwarmOptions: CustomStringConvertible {
    /// A few lines of text, for the report of a run.
    public var description: String {
        func milliseconds(_ value: UInt64) -> String { "\(Double(value / 10_000) / 100)ms" }
        return """
            cluster servers=\(self.servers) spares=\(self.spares) safety=\(milliseconds(self.safetyPhase)) \
            clocks=\(self.clockRates) gather=\(milliseconds(self.gather)) applyDelay=\(milliseconds(self.applyDelay))
            clients \(self.clients) keys=\(self.keys) think=\(milliseconds(self.thinkTime)) reads=\(self.readShare) \
            stale=\(self.staleShare) cas=\(self.casShare) delete=\(self.deleteShare) timeLimit=\(milliseconds(self.timeLimit)) \
            bulk=\(self.bulk) holders=\(self.holders) locks=\(self.lockKeys) wallSkew=\(milliseconds(self.wallSkew)) \
            waiters=\(self.waiters) unnumbered=\(self.unnumberedShare) hop=\(milliseconds(self.hop)) \
            timeouts=\(milliseconds(self.writeTimeout))/\(milliseconds(self.readTimeout))
            network drop=\(self.dropChance) duplicate=\(self.duplicateChance) corrupt=\(self.corruptChance) \
            delay=\(milliseconds(self.delay)) tail=\(self.tailChance)/\(milliseconds(self.tailDelay)) \
            \(self.isOrdered ? "ordered" : "reordered")
            disk latency=\(milliseconds(self.diskLatency)) tail=\(self.diskTailChance)
            raft election=\(self.raft.electionTimeoutMin)..\(self.raft.electionTimeoutMax) \
            heartbeat=\(self.raft.heartbeatInterval) inflight=\(self.raft.inflightMessagesMax)/\
            \(self.raft.inflightBytes.rawValue)B append=\(self.raft.appendEntriesMax)/\(self.raft.appendBytes.rawValue)B \
            cached=\(self.raft.cachedBytes.rawValue)B uncommitted=\(self.raft.uncommittedBytes.rawValue)B \
            reads=\(self.raft.readsPendingMax) promotionLag=\(self.raft.promotionLagMax) \
            chunk=\(self.raft.snapshotChunkBytes.rawValue)B snapshotThreshold=\(self.snapshotThreshold) \
            trailing=\(self.trailing) checkpoint=\(self.checkpointPages)
            faults every \(milliseconds(self.faultGap)): \(self.faults.map(\.rawValue).joined(separator: " ")) \
            \(self.minorityOnly ? "(a minority down at most)" : "")
            """
    }
}
