import APIClient
import Diagnosis
import NIOCore
import Units

/// Gives findings about the chart's pods a `kubectl` command. Servers write their advice for machines.
enum PodAdvice {
    private struct Node: Decodable {
        let Node: String
        let Address: String
        let Meta: [String: String]?

        /// The chart sets this meta.
        var place: (namespace: String, pod: String, node: String)? {
            guard let meta = self.Meta, let namespace = meta["k8s-namespace"], let pod = meta["k8s-pod"],
                let node = meta["k8s-node"]
            else { return nil }
            return (namespace, pod, node)
        }
    }

    /// The report stays as it is if the token may read no nodes.
    static func adapt(_ report: Report, at client: APIClient) async -> Report {
        guard report.findings.contains(where: { Self.isForMachines($0.command) }),
            let reply: AgentReply = try? await client.send(
                .GET, "/v1/catalog/nodes", query: [("stale", nil), ("filter", #""k8s-pod" in Meta"#)],
                timeout: .milliseconds(500)),
            let nodes: [Node] = try? reply.decoded([Node].self)
        else { return report }
        var report: Report = report
        for (index, finding) in report.findings.enumerated() where Self.isForMachines(finding.command) {
            let words: Set<Substring> = Set(finding.command.split { $0 == " " || $0 == ";" })
            let meant: Node? =
                nodes.first { words.contains($0.Address[...]) || words.contains($0.Node[...]) }
                ?? nodes.first { finding.subjects.contains($0.Node) && finding.command.hasPrefix("sudo ") }
            if finding.code == "few-voters", let namespace: String = meant?.place?.namespace {
                report.findings[index].remedy =
                    "Set servers.replicas of the chart to 3, and see that these pods are ready."
                report.findings[index].command = Shell.line("kubectl -n \(value: namespace) get pods -o wide")
            } else if let command = meant.flatMap({ Self.command(for: $0, insteadOf: finding.command) }) {
                report.findings[index].command = command
            }
        }
        return report
    }

    private static func isForMachines(_ command: String) -> Bool {
        ["ssh ", "for host in ", "sudo "].contains(where: command.hasPrefix)
    }

    /// Nil for a repair of the data directory, which needs a stopped server.
    private static func command(for node: Node, insteadOf command: String) -> String? {
        guard let (namespace, pod, host) = node.place, !command.contains("-data-dir") else { return nil }
        let start: String = Shell.line("kubectl -n \(value: namespace) ")
        if command.contains("systemctl restart") { return start + Shell.line("delete pod \(pod)") }
        if command.contains("journalctl") { return start + Shell.line("logs --tail=50 \(pod)") }
        // The pod may be gone, or have a successor with another name.
        if command.contains("systemctl start") { return start + "get pods -o wide" }
        if command.contains("serai connect status") {
            return start + Shell.line("exec -i \(pod)")
                + " -- serai connect status -token-file /dev/stdin <operator.token"
        }
        if command.contains("serai connect envoy") {
            return Shell.line("kubectl get pods -A --field-selector \(value: "spec.nodeName=" + host)")
        }
        return command.contains("serai") ? nil : Shell.line("kubectl describe node \(host)")
    }
}
