import Logging

extension Logger {
    /// Warns that a `BlockingQuery` fails.
    /// - Parameter count: the number of consecutive failures.
    func complain(that what: String, failed error: any Error, _ count: Int) {
        // The first failures may only mean that the agent is restarting.
        guard count == 3 || count % 60 == 0 else { return }
        self.warning(
            "could not get the \(what) from the agent; using the last known ones", metadata: ["reason": "\(error)"])
    }
}
