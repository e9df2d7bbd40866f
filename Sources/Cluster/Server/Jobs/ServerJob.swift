import ClusterAPI
import KeyRotation
import Logging
import Replica
import Synchronization
import Threads
import Transport
import Units

/// Work that a server does in the background, in a task of its own. The job's properties are that task's state.
public protocol ServerJob: Sendable {
    /// Runs until the work is done, or until the server stops and cancels the task.
    mutating func run() async
}

/// A job that works in rounds, with a pause before each.
protocol RepeatedJob: ServerJob {
    associatedtype Ports: JobPorts
    var server: Ports { get }
    /// Nil, the default, shares the timer of `EverySecond`.
    var pause: Nanoseconds? { get }
    mutating func work() async throws
}

extension RepeatedJob {
    var pause: Nanoseconds? { nil }

    mutating func run() async {
        while !Task.isCancelled {
            do {
                if let pause {
                    try await self.server.surroundings.pause(pause)
                } else {
                    try await self.server.surroundings.nextSecond()
                }
            } catch {
                return
            }
            do { try await self.work() } catch {
                if !Task.isCancelled { self.server.note(error, ofJob: String("\(Self.self)".prefix { $0 != "<" })) }
            }
        }
    }
}

extension KeyRotation: ServerJob {}
extension PeerSearch: ServerJob {}

extension Server: JobPorts {
    public var wallTime: UInt64 { SystemClock.wallTime() }
    public var failedJobRounds: UInt64 { self.life.withLock { $0.failedJobRounds } }

    public func note(_ failure: any Error, ofJob name: String) {
        self.life.withLock { $0.failedJobRounds += 1 }
        self.logger.log(
            level: self.jobWarnings.isNew("\(failure)", of: name) ? .warning : .debug,
            "a background job has failed, and tries again",
            metadata: ["job": "\(name)", "reason": "\(failure)"])
    }

    /// The jobs of every server. A job of the leader asks `isLeader` in each round.
    var jobs: [any ServerJob] {
        let own: [any ServerJob] = [
            LeaseReporter(server: self),
            LevelRaiser(server: self),
            HistoryNamer(server: self),
            CertificateRenewer(server: self),
            self.keyRotation,
            NewerKeyFollower(server: self),
            UnusedViewRemover(server: self),
            SecretSealer(server: self),
            OwnTokenRecorder(server: self),
            PeerSearch(self),
            GenerationFollower(server: self),
            SecondClusterFinder(server: self),
            RecoveryResponder(server: self),
            RemovalFinder(server: self),
            OldMachineFinder(server: self),
            LeaveFinisher(server: self),
            LostWritesWatcher(server: self),
            RoundTripMeter(server: self),
            OutputForwarder(server: self),
        ]
        return own + self.removers(minimumDeregisterAfter: self.settings.minimumDeregisterAfter)
            + self.keepers(
                autopilot: self.settings.autopilot, nodeLease: self.settings.replica.nodeLease,
                directory: self.settings.dataDirectory)
    }
}
