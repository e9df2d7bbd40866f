import APIClient
import Units

extension AgentReply {
    /// Prints the warning of a request that has succeeded, if it has one.
    public func showWarning() {
        if let warning = self.headers["x-serai-warning"] { Output.error("Warning: \(warning.printable)") }
    }
}
