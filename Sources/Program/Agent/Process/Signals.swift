import AgentConfig
import Dispatch
import Glibc
import Processes

/// Converts SIGTERM, SIGINT and SIGHUP to requests for the agent. A second SIGTERM or SIGINT while the agent stops ends
/// the process immediately.
final class Signals: Sendable {
    private let sources: [SignalSource]
    private static let realTime: [Int32] = Array(__libc_current_sigrtmin()...__libc_current_sigrtmax())

    init(_ configuration: AgentConfiguration, to requests: LifecycleRequests) {
        let endings: [(Int32, Ending)] = [
            (SIGTERM, .stop(leaving: configuration.leaveOnTerminate)),
            (SIGINT, .stop(leaving: !configuration.skipLeaveOnInterrupt)), (SIGHUP, .reload),
        ]
        let queue: DispatchQueue = .init(label: "serai.signals")
        self.sources = endings.map { number, ending in
            SignalSource(number, on: queue) {
                if case .stop = ending, requests.isStopping { _exit(1) }
                requests.yield(ending)
            }
        }
        signal(SIGPIPE, SIG_IGN)
        // Without this, the kernel would end the process when a file reaches the size limit. Instead the write fails,
        // as on a full disk, and the server keeps running.
        signal(SIGXFSZ, SIG_IGN)
        // Go programs go on after these. A profiler may have put a handler there.
        for number in [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGIO, SIGPWR] + Self.realTime {
            if let handler = signal(number, SIG_IGN) { signal(number, handler) }
        }
    }

    func stop() {
        for source in self.sources { source.cancel() }
    }
}
