import ClusterAPI
import Fairness
import HTTPAPI
import Registry
import Units

/// Frees the cached answers of HTTP and DNS that nobody asks for, and the accounts of callers that have gone.
struct AnswerSweeper {
    let http: HTTPAPI
    let names: DNSListeners

    /// This is longer than a blocking query waits.
    private static let idleTime: Nanoseconds = .seconds(660)

    var job: Job { Job { await self.run() } }

    private func run() async {
        var last: Instant = SystemClock.now()
        while (try? await Task.sleep(nanoseconds: 30_000_000_000)) != nil {
            self.http.accounts.removeUnused(at: SystemClock.now())
            DecodedDocuments.removeUnused()
            guard SystemClock.now().since(last) >= Self.idleTime else { continue }
            last = SystemClock.now()
            self.http.removeUnusedAnswers()
            self.names.removeUnusedAnswers()
        }
    }
}
