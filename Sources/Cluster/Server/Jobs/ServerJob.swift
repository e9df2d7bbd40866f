import ClusterAPI
import KeyRotation
import Units

/// Work that a server does in the background, in a task of its own. The job's properties are that task's state.
protocol ServerJob: Sendable {
    /// Runs until the work is done, or until the server stops and cancels the task.
    mutating func run() async
}

/// A job that works in rounds, with a pause before each.
protocol RepeatedJob: ServerJob {
    /// Nil, the default, shares the timer of `EverySecond`.
    var pause: Nanoseconds? { get }
    mutating func work() async
}

extension RepeatedJob {
    var pause: Nanoseconds? { nil }

    mutating func run() async {
        while !Task.isCancelled {
            do {
                if let pause {
                    try await Task.sleep(nanoseconds: pause.rawValue)
                } else {
                    try await EverySecond.shared.next()
                }
            } catch {
                return
            }
            await self.work()
        }
    }
}

extension KeyRotation: ServerJob {}
extension PeerSearch: ServerJob {}

extension Server {
    /// The jobs of every server. A job of the leader asks `isLeader` in each round.
    var jobs: [any ServerJob] {
        [
            LeaseReporter(server: self),
            HistoryNamer(server: self),
            CertificateRenewer(server: self),
            self.keyRotation,
            NewerKeyFollower(server: self),
            OverdueServiceRemover(server: self),
            ExpiredTokenRemover(server: self),
            ExpiredRowRemover(server: self),
            UnusedAddressRemover(server: self),
            UnusedViewRemover(server: self),
            SecretSealer(server: self),
            Autopilot(server: self),
            OwnTokenRecorder(server: self),
            AdmissionKeeper(server: self),
            AgentBinder(server: self),
            PeerSearch(self),
            GenerationFollower(server: self),
            FormerServerCaller(server: self),
            RecoveryResponder(server: self),
            LeaveFinisher(server: self),
            ConflictHealer(server: self),
            ReplacementFinder(server: self),
            RoundTripMeter(server: self),
            CoordinateWriter(server: self),
            OutputForwarder(server: self),
        ]
    }
}
