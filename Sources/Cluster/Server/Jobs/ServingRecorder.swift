import ClusterAPI
import NodeParts
import RaftRecovery
import Synchronization
import Transport
import Units

/// Notes when this server has a leader.
struct ServingRecorder: RepeatedJob {
    let server: Server

    func work() {
        let silence: Nanoseconds = self.server.lastLeaderContact
        guard silence < .seconds(2), self.server.loop.published.withLock({ $0.leaderStanding.isLed }) else { return }
        self.server.generations.noteServing(at: SystemClock.wallTime() - silence.rawValue)
    }
}

/// Keeps those times for the next start. It is a job of its own, because a slow disk must leave no gap in them.
struct ServedTimesWriter: RepeatedJob {
    let server: Server
    var stored: [UInt64] = []

    mutating func work() async throws {
        let (served, files): (ServedTimes, GenerationFiles) = (
            self.server.generations.served, self.server.generationFiles
        )
        guard self.server.isRunning, served.bounds != self.stored else { return }
        try await self.server.files.run { try files.write(served) }
        self.stored = served.bounds
    }
}
