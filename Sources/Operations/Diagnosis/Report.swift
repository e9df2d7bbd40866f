import JSON
import Units

/// The answer of `serai doctor`.
public struct Report: Sendable, Equatable, Decodable {
    /// The worst first.
    public var findings: [Finding]
    public var unseen: [Unseen] = []
    public var notes: [String] = []
    public var servers: Int = 0
    public var agents: Int = 0
    /// The leader's name; "" if there is none, or it is unknown.
    public var leader: String = ""

    private enum CodingKeys: String, CodingKey {
        case findings = "Findings"
        case unseen = "Unseen"
        case notes = "Notes"
        case servers = "Servers"
        case agents = "Agents"
        case leader = "Leader"
    }

    /// Findings of the same severity keep their order.
    public init(_ findings: [Finding]) {
        self.findings = findings.filter { $0.severity == .critical } + findings.filter { $0.severity == .warning }
    }

    /// Nil if all is well.
    public var worst: Finding.Severity? { self.findings.map(\.severity).max() }

    public func write(to writer: inout JSONWriter) {
        func texts(_ writer: inout JSONWriter, _ fields: [(StaticString, String)]) {
            for (name, text) in fields {
                writer.key(name)
                writer.string(text)
            }
        }
        writer.object { writer in
            texts(&writer, [("Status", self.worst?.rawValue ?? "ok")])
            writer.key("Findings")
            writer.array(self.findings) { writer, finding in
                writer.object { writer in
                    texts(&writer, [("Code", finding.code), ("Severity", finding.severity.rawValue)])
                    writer.key("Subjects")
                    writer.array(finding.subjects) { $0.string($1) }
                    texts(
                        &writer,
                        [("Summary", finding.summary), ("Remedy", finding.remedy), ("Command", finding.command)])
                }
            }
            writer.key("Unseen")
            writer.array(self.unseen) { writer, unseen in
                writer.object { texts(&$0, [("What", unseen.what), ("Why", unseen.why)]) }
            }
            writer.key("Servers")
            writer.number(self.servers)
            writer.key("Agents")
            writer.number(self.agents)
            texts(&writer, [("Leader", self.leader)])
            writer.key("Notes")
            writer.array(self.notes) { $0.string($1) }
        }
    }

    /// The report as text for a terminal. It is one line if there is no finding.
    /// - Parameter emphasize: marks the severity of a finding.
    public func text(emphasize: (String) -> String = { $0 }) -> String {
        let unseen: [String] = self.unseen.map { "Not seen: \($0.what), because \($0.why).".inOneLine }
        if self.findings.isEmpty {
            let size: String = "\(Words.count(self.servers, "server")), \(Words.count(self.agents, "client agent"))"
            let leader: String = self.leader.isEmpty ? "" : ", \(self.leader) leads"
            // Without the catalog, the number of agents and the state of the mesh are unknown.
            let isBlind: Bool = self.unseen.contains { $0.what == Unseen.agentsAndMesh }
            let verdict: String =
                isBlind
                ? "No fault was found at \(Words.count(self.servers, "server"))." : "All is well: \(size)\(leader)."
            return ([verdict] + self.notes + unseen).joined(separator: " ").inOneLine
        }
        let blocks: [String] = self.findings.map { finding in
            """
            \(emphasize(finding.severity.rawValue.uppercased())) \(finding.code.inOneLine): \(finding.summary.inOneLine)
              \(finding.remedy.inOneLine)
                \(finding.command.inOneLine)
            """
        }
        return (blocks + (unseen.isEmpty ? [] : [unseen.joined(separator: "\n")])).joined(separator: "\n\n")
    }
}

extension String {
    fileprivate var inOneLine: String { self.printable(with: " ") }
}
