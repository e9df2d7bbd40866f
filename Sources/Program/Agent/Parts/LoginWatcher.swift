import Authentication
import ClusterAPI
import Diagnosis
import Logging
import Registry
import Server
import Units

/// Warns of auth methods that are near their `MaxTokens`, and lets a server's callers forget deleted tokens.
struct LoginWatcher: Sendable {
    let server: Server
    let callers: ServerCallers
    let logger: Logger

    /// Runs until cancelled.
    func run() async {
        var warned: Set<String> = []
        while (try? await Task.sleep(nanoseconds: Nanoseconds.seconds(30).rawValue)) != nil {
            guard let registry = self.server.currentView?.registry else { continue }
            self.callers.forgetDeleted(in: registry)
            let crowded: [CrowdedMethod] = self.callers.crowdedMethods(in: registry)
            for method in crowded where !warned.contains(method.name) {
                self.logger.warning(
                    "an auth method is near its MaxTokens, where logins fail: delete the tokens that have missed their logout, or raise it",
                    metadata: [
                        "method": "\(method.name)", "tokens": "\(method.tokens)", "limit": "\(method.limit)",
                    ])
            }
            warned = Set(crowded.map(\.name))
        }
    }
}

extension CrowdedMethod {
    var finding: Finding {
        let raised: String = .init(UInt32(clamping: max(self.limit, self.tokens) * 2))
        return Finding(
            "login-tokens-high", self.tokens < self.limit ? .warning : .critical, subjects: [self.name],
            summary: "The auth method \(self.name) has \(self.tokens) tokens, and refuses logins at \(self.limit).",
            remedy:
                "A token without an end stays if its logout was missed. serai acl unused -days 7 lists idle tokens: "
                + "delete those of jobs that have ended. If all are needed, the command raises the limit. It needs acl:write.",
            command: Shell.line("serai acl auth-method update -name \(value: self.name) -max-tokens \(value: raised)"))
    }
}
