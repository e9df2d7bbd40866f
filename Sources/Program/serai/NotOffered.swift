import Terminal

/// Consul's commands that are not supported here. The text gives the reason and, where possible, an alternative.
public enum NotOffered {
    private static let enterprise = "it belongs to Consul's enterprise edition"

    public static let reasons: [String: String] = [
        "troubleshoot":
            "use connect status: it shows which configuration each proxy has accepted, and upstreams without healthy instances",
        "tls": "servers and agents create their certificates themselves, see cluster init and cluster token",
        "license": enterprise, "namespace": enterprise, "partition": enterprise,
        "resource": "Consul has removed version 2 of its catalog",
    ]

    static func answer(_ verb: String) -> String? {
        self.reasons[verb].map { self.answer(verb, $0) }
    }

    static func answer(_ verb: String, _ reason: String) -> String {
        "Error! \(Invocation.programName) \(verb) is not offered: \(reason)."
    }
}
