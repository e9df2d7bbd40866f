import Logging
import Server
import Units

// Levels 3 and 4 run the product's jobs.
extension SimulatedServer: JobPorts {
    var isLeader: Bool { self.leader?.isSelf == true }
    var wallTime: UInt64 { self.world.now }
    var logger: Logger { Logger(label: "simulated") { _ in SwiftLogNoOpLogHandler() } }

    func note(_ failure: any Error, ofJob name: String) {
        if !self.isOver { self.world.record(.agent, slot: self.node.slot, note: "job has failed") }
    }

    func start(_ jobs: [any ServerJob]) {
        for job in jobs {
            Task(executorPreference: self.time.tasks) {
                var job: any ServerJob = job
                await job.run()
            }
        }
    }
}
