import AgentConfig
import Dispatch
import Glibc
import Logging
import Synchronization
import Units

/// Ends the process if a shutdown takes too long. A shutdown waits for the disk in many places, and can't interrupt it.
final class StopDeadline: Sendable {
    private let isCancelled: Atomic<Bool> = Atomic(false)

    init(_ configuration: AgentConfiguration, _ logger: Logger, _ outputs: LogOutputs) {
        // With the default drain time, the reason is logged before systemd's SIGKILL after 90 s.
        let seconds: Int = 80 + Int(configuration.performance.leaveDrainTime.rawValue / 1_000_000_000)
        // A task would not do: the disk may hold all threads that run tasks.
        DispatchQueue(label: "serai.stop").asyncAfter(deadline: .now() + .seconds(seconds)) {
            if self.isCancelled.load(ordering: .acquiring) { return }
            logger.critical(
                "the shutdown has not finished after \(seconds) s, so the process exits now. Check that the disk responds",
                metadata: ["data_dir": "\(configuration.dataDirectory)"])
            outputs.close()
            _exit(1)
        }
    }

    func cancel() { self.isCancelled.store(true, ordering: .releasing) }
}
