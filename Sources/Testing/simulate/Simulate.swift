import ArgumentParser
import DialSimulation
import Foundation
import Glibc
import RaftInvariants
import Simulation
import SuccessionSimulation

/// The exit codes, which scripts rely on.
enum ExitStatus {
    static let clean: Int32 = 0
    static let violation: Int32 = 1
    static let harness: Int32 = 2
    static let badArguments: Int32 = 3
}

@main
struct Simulate: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "simulate",
        abstract: "Runs whole clusters in virtual time, under faults, from seeds.",
        discussion: """
            Exit status: 0 nothing found, 1 an invariant was broken, 2 the runs say too little (vacuous, floors, a canary \
            that went unseen), 3 bad arguments.
            """)

    @Option(help: "How many seeds to run.")
    var seeds = 200
    @Option(help: "Begin no more runs after this many minutes.")
    var minutes: Int?
    @Option(help: "The first seed, decimal or 0x-hexadecimal.")
    var from: SeedNumber = .init(value: 1)
    @Option(
        help: """
            0: the Raft core on a toy disk. 1: the replica on real storage over a faulty disk, with wire frames. 2: the same \
            with servers around it, asked through HTTP. 3: client agents with their views, leases and rights. 4: servers whose \
            disks go back, with their jobs. 5: linked datacenters that copy the shared records.
            """)
    var level = 0
    @Option(name: .customLong("share-l1"), help: "Percent of the seeds to run at level 1 when --level is 0.")
    var shareLevelOne = 0
    @Option(name: .customLong("share-l2"), help: "Percent of the seeds to run at level 2 when --level is 0.")
    var shareLevelTwo = 0
    @Option(name: .customLong("share-l3"), help: "Percent of the seeds to run at level 3 when --level is 0.")
    var shareLevelThree: Int = 0
    @Option(name: .customLong("share-l4"), help: "Percent of the seeds to run at level 4 when --level is 0.")
    var shareLevelFour: Int = 0
    @Option(name: .customLong("share-l5"), help: "Percent of the seeds to run at level 5 when --level is 0.")
    var shareLevelFive: Int = 0
    @Option(help: "Processes at a time.")
    var jobs = 2
    @Option(help: "Run this one seed and print options, the outcome and, if it fails, the end of its trace.")
    var seed: SeedNumber?
    @Option(help: "How many of the last events a failing run prints.")
    var tail = 120
    @Flag(help: "With --seed: print every event as it happens.")
    var verbose = false
    @Flag(name: .customLong("fail-fast"), help: "Begin no more runs once a violation was found.")
    var failFast = false
    @Flag(name: .customLong("trace-hash"), help: "Print each seed with the hash over all its events.")
    var traceHash = false
    @Option(help: "Append one JSON line about this invocation to a file.")
    var ledger: String?
    @Flag(help: "Break a state machine in every 50th seed: each such seed must be reported.")
    var canary = false
    @Flag(help: "In place of a level: the dialing of links and peerings, in this process.")
    var dialing: Bool = false
    @Flag(help: "In place of a level: which of several clusters with one past counts, in this process.")
    var succession: Bool = false
    @Flag(help: .hidden)
    var worker = false

    /// No run takes this long in real time on any machine.
    private static let secondsMax: UInt32 = 600

    static func main() {
        do {
            let command = try Self.parse()
            Console.leave(command.execute())
        } catch {
            let isHelp = Self.exitCode(for: error).isSuccess
            let text = Self.fullMessage(for: error)
            if isHelp { print(text) } else { Console.complain(text) }
            Console.leave(isHelp ? ExitStatus.clean : ExitStatus.badArguments)
        }
    }

    func validate() throws {
        if self.seeds < 1 { throw ValidationError("--seeds must be at least 1") }
        if let minutes = self.minutes, !(1...100_000).contains(minutes) {
            throw ValidationError("--minutes must be 1 to 100000")
        }
        if !(0...5).contains(self.level) { throw ValidationError("--level must be 0 to 5") }
        if !self.shares.allSatisfy({ (0...100).contains($0) }) || self.shares.reduce(0, +) > 100 {
            throw ValidationError("--share-l1 to --share-l5 must be 0 to 100 together")
        }
        if !(1...64).contains(self.jobs) { throw ValidationError("--jobs must be 1 to 64") }
        if self.tail < 0 || self.tail > 100_000 { throw ValidationError("--tail must be 0 to 100000") }
        let isCampaign: Bool =
            self.level > 0 || self.shares.contains { $0 > 0 } || self.canary || self.traceHash || self.failFast
            || self.minutes != nil || self.ledger != nil
        if self.dialing || self.succession, isCampaign || self.dialing && self.succession {
            throw ValidationError("--dialing and --succession take only --seeds, --from, --seed and --verbose")
        }
        if self.from.value > UInt64.max - UInt64(self.seeds) { throw ValidationError("--from is too large") }
    }

    func execute() -> Int32 {
        if self.dialing || self.succession { return self.runModel() }
        if let seed = self.seed { return self.runOne(seed.value) }
        if self.worker { return self.work() }
        return Campaign(command: self).run()
    }

    func level(of seed: UInt64) -> Int {
        if self.level > 0 { return self.level }
        let share = Int(Digest.mixed(seed) % 100)
        return (1...5).first { share < self.shares.prefix($0).reduce(0, +) } ?? 0
    }

    /// The shares for the levels from 1 on.
    var shares: [Int] {
        [self.shareLevelOne, self.shareLevelTwo, self.shareLevelThree, self.shareLevelFour, self.shareLevelFive]
    }

    func hasCanary(_ seed: UInt64) -> Bool { self.canary && Simulation.isCanary(seed) }

    private func runOne(_ seed: UInt64) -> Int32 {
        let options = SwarmOptions.drawn(from: seed, level: self.level)
        print("seed \(seed) level \(self.level)\n\(options)")
        Console.flush()
        let report = Simulation.run(
            seed: seed, level: self.level, canary: self.hasCanary(seed), traceCapacity: max(1, self.tail),
            echo: self.verbose ? { print($0) } : nil)
        if !self.verbose { report.trace.forEach { print($0) } }
        print(report.summary)
        if report.outcome.isViolation {
            print("again: \(Self.replay(seed: seed, level: self.level, canary: self.canary))")
        }
        switch report.outcome {
        case .pass: return ExitStatus.clean
        case .vacuous: return ExitStatus.harness
        case .safety, .liveness, .crash: return ExitStatus.violation
        }
    }

    private func runModel() -> Int32 {
        let first: UInt64 = (self.seed ?? self.from).value
        let count: UInt64 = self.seed == nil ? UInt64(self.seeds) : 1
        for seed in (0..<count).lazy.map({ first + $0 }) {
            let echo: ((String) -> Void)? = self.verbose ? { print($0) } : nil
            let found: String? =
                self.dialing
                ? DialRun(seed: seed, echo: echo).finding.map { "\($0)" }
                : SuccessionRun(seed: seed, echo: echo).finding
            guard let finding = found else { continue }
            print("\(finding)\nagain: simulate \(self.dialing ? "--dialing" : "--succession") --seed \(seed) --verbose")
            return ExitStatus.violation
        }
        print("pass")
        return ExitStatus.clean
    }

    static func replay(seed: UInt64, level: Int, canary: Bool) -> String {
        "simulate --seed \(seed) --level \(level)\(canary ? " --canary" : "") --verbose"
    }

    /// Runs several seeds. Prints one line before and one after each, for the parent process.
    private func work() -> Int32 {
        for seed in self.from.value..<self.from.value + UInt64(self.seeds) {
            let level = self.level(of: seed)
            print(WorkerLine.begin(seed: seed, level: level))
            Console.flush()
            // If a run never ends, this ends the worker, and the parent reports the seed.
            alarm(Self.secondsMax)
            let report = Simulation.run(seed: seed, level: level, canary: self.hasCanary(seed), traceCapacity: 1)
            print(WorkerLine.end(report))
            Console.flush()
        }
        return ExitStatus.clean
    }
}

/// A seed on the command line.
struct SeedNumber: ExpressibleByArgument {
    var value: UInt64

    init(value: UInt64) { self.value = value }

    init?(argument: String) {
        let isHexadecimal = argument.hasPrefix("0x") || argument.hasPrefix("0X")
        guard let value = isHexadecimal ? UInt64(argument.dropFirst(2), radix: 16) : UInt64(argument) else {
            return nil
        }
        self.value = value
    }

    var defaultValueDescription: String { "\(self.value)" }
}

extension RunReport {
    var summary: String {
        let tally = self.tally
        let outcome: String =
            switch self.outcome {
            case .pass: "pass"
            case .safety(let finding): "SAFETY \(finding)"
            case .liveness(let finding): "LIVENESS \(finding)"
            case .crash(let text): "CRASH \(text)"
            case .vacuous(let text): "vacuous: \(text)"
            }
        let faults = zip(SwarmOptions.Fault.allCases, tally.faults).filter { $0.1 > 0 }.map {
            "\($0.0.rawValue) \($0.1)"
        }
        return """
            \(tally.virtualNanoseconds / 1_000_000_000) virtual seconds, \(tally.events) events, \(tally.writes) writes, \
            \(tally.reads) reads, \(tally.unknowns) unknown, \(tally.committed) entries (sent \(tally.entriesSent) times), \(tally.elections) elections, \
            \(tally.crashes) crashes, \(tally.snapshotsTaken)+\(tally.snapshotsInstalled) snapshots, \
            \(tally.membershipChanges) membership changes, \(tally.transfers) transfers, \(tally.messages) messages
            faults: \(faults.isEmpty ? "none" : faults.joined(separator: ", "))
            trace hash \(String(self.traceHash, radix: 16))
            \(outcome)
            """
    }
}

enum Console {
    static func flush() { fflush(nil) }
    static func leave(_ status: Int32) -> Never { exit(status) }
    static func complain(_ text: String) { Self.writeError(text + "\n") }
    /// Progress is only shown on a terminal, and not written to a file or pipe.
    static var isTerminal: Bool { isatty(2) == 1 }
    static func progress(_ text: String) { if Self.isTerminal { Self.writeError("\r\u{1B}[K" + text) } }
    private static func writeError(_ text: String) { FileHandle.standardError.write(Data(text.utf8)) }
}
