import AgentConfig
import Dispatch
import Glibc
import Synchronization

/// Converts SIGTERM, SIGINT and SIGHUP to requests for the agent. A second SIGTERM or SIGINT while the agent stops ends
/// the process immediately.
final class Signals: Sendable {
    // Unchecked: it never changes after `init`, and dispatch sources may be used from any thread.
    private struct Sources: @unchecked Sendable {
        var all: [any DispatchSourceSignal] = []
    }

    private let sources: Sources
    private static let realTime: [Int32] = Array(__libc_current_sigrtmin()...__libc_current_sigrtmax())
    private let impatient = Atomic(false)

    init(_ configuration: AgentConfiguration, to requests: LifecycleRequests) {
        let terminate = Ending.stop(leaving: configuration.leaveOnTerminate)
        let interrupt = Ending.stop(leaving: !configuration.skipLeaveOnInterrupt)
        var sources = Sources()
        let queue = DispatchQueue(label: "serai.signals")
        for number in [SIGTERM, SIGINT, SIGHUP] {
            signal(number, SIG_IGN)
            sources.all.append(DispatchSource.makeSignalSource(signal: number, queue: queue))
        }
        signal(SIGPIPE, SIG_IGN)
        // Without this, the kernel would end the process when a file reaches the size limit. Instead the write fails,
        // as on a full disk, and the server keeps running.
        signal(SIGXFSZ, SIG_IGN)
        // Go programs go on after these. A profiler may have put a handler there.
        for number in [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGIO, SIGPWR] + Self.realTime {
            if let handler = signal(number, SIG_IGN) { signal(number, handler) }
        }
        self.sources = sources
        for (source, ending) in zip(sources.all, [terminate, interrupt, .reload]) {
            source.setEventHandler { [weak self] in
                if case .stop = ending, self?.impatient.load(ordering: .relaxed) == true { _exit(1) }
                requests.yield(ending)
            }
            source.resume()
        }
    }

    func endAtOnceFromNowOn() { self.impatient.store(true, ordering: .relaxed) }

    func stop() {
        for source in self.sources.all { source.cancel() }
    }
}
