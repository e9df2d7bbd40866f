import Logging
import Server
import Units

// Level 3: the product's jobs remove what `ExpiringRows` makes.
extension SimulatedServer: JobPorts {
    var isLeader: Bool { self.leader?.isSelf == true }
    var wallTime: UInt64 { self.world.now }
    var logger: Logger { Logger(label: "simulated") { _ in SwiftLogNoOpLogHandler() } }

    func note(_ failure: any Error, ofJob name: String) {
        if !self.isOver { self.world.record(.agent, slot: self.node.slot, note: "job has failed") }
    }

    func startJobs() {
        for job in self.removers(minimumDeregisterAfter: .zero) {
            Task(executorPreference: self.time.tasks) {
                var job: any ServerJob = job
                await job.run()
            }
        }
    }
}
