import APIClient
import ArgumentParser
import ClusterAPI
import Diagnosis
import Doctor
import JSON
import MeshCommands
import Terminal
import Units
import WebClient

struct DoctorCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "doctor", abstract: "Troubleshoots the cluster: finds problems and suggests fixes",
        discussion: """
            Checks quorum, replication lag, disks, clocks, certificates, versions, links, client agents, tokens, proxies, routes and \
            backups. It works on any node, even without a leader, and finishes within 5 s. A busy agent gets 30 s.

            The token needs operator:read. It sees the proxies and routes of the services that it may read.

            Exit status: 0 if all is well, 1 for warnings, 2 if something is critical or the cluster can't be examined.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions

    /// The agent needs at most 3.7 s.
    private static let timeLimit: Nanoseconds = .milliseconds(4_200)
    /// For an agent that is late with its report, but responds to other requests.
    private static let extraTime: Nanoseconds = .seconds(25)

    func run() async throws {
        let report: Report = await self.report()
        if self.api.format == .json {
            var writer: JSONWriter = .init(pretty: true)
            report.write(to: &writer)
            Output.line(writer.text().trimmed)
        } else {
            Output.line(report.text(emphasize: Output.head))
            // Such an agent can't tell of its proxies. Only servers with a leader can.
            if report.worst == .warning, report.findings.contains(where: { $0.code == "agent-unreachable" }) {
                try await self.api.client().warnOfOutdatedProxies(of: "*", isAfterWrite: false)
            }
        }
        if let worst = report.worst { throw CommandFailure("", code: worst == .critical ? 2 : 1) }
    }

    private func report() async -> Report {
        let client: APIClient
        do {
            try await self.api.demandOwnDatacenter()
            client = try self.api.client()
        } catch {
            return Self.failure(
                nil, "\(error)", remedy: "Mend the flag or the variable.", command: "serai doctor -help")
        }
        // With SSL_CERT_FILE, the first settings read all CAs of the machine: 150 ms of CPU, and seconds under load. That
        // must not count as the agent's silence.
        _ = WebClient.Settings()
        return await Self.report(from: client)
    }

    /// True if the agent serves a request shortly before the time limit. This path needs no token, disk or server.
    private static func isResponsive(_ client: APIClient) async -> Bool {
        let responds: Bool? = await within(Self.timeLimit) { () async -> Bool in
            guard (try? await Task.sleep(nanoseconds: Self.timeLimit.rawValue / 2)) != nil else { return false }
            return (try? await client.send(.GET, "/v1/")) != nil
        }
        return responds == true
    }

    private static func report(from client: APIClient) async -> Report {
        let question: Task<Result<AgentReply, any Error>, Never> = Task {
            do { return .success(try await client.send(.GET, "/v1/operator/doctor")) } catch { return .failure(error) }
        }
        let probe: Task<Bool, Never> = Task { await Self.isResponsive(client) }
        defer {
            question.cancel()
            probe.cancel()
        }
        var reply: Result<AgentReply, any Error>? = await within(Self.timeLimit) { await question.value }
        var isBusy: Bool = false
        if case .none = reply { isBusy = await probe.value }
        if isBusy { reply = await within(Self.extraTime) { await question.value } }
        switch reply {
        case nil where isBusy:
            return Self.failure(
                client, "The agent at \(client.base) runs, but has not finished its report in time.",
                remedy: "Check the load of its machine. Try again, or ask another node with -http-addr.",
                command: "serai doctor")
        case nil:
            return Self.failure(
                client, "The agent at \(client.base) does not respond in time.",
                remedy:
                    "Its machine may only be busy: try again, or ask another node with -http-addr. Restart this one only if it stays silent.",
                command: "sudo systemctl restart serai")
        case .failure(let error): return Self.noResponse(error, client)
        case .success(let reply):
            guard reply.status == 200, let report = try? reply.decoded(Report.self) else {
                return Self.refusal(reply, client)
            }
            return await PodAdvice.adapt(report, at: client)
        }
    }

    private static func noResponse(_ error: any Error, _ client: APIClient) -> Report {
        let reason: Substring = "\(error)".prefix { $0 != "\n" }
        let cause: APIClientError.ConnectionFailure? = (error as? APIClientError)?.connectionFailure
        let base: String = "\(client.base)"
        let secure: String = Shell.line(
            "serai doctor -http-addr \(value: base.replacing("http://", with: "https://")) -ca-file /run/serai/ca.pem")
        let advice: (remedy: String, command: String) =
            if cause == .certificateOutOfDate {
                (
                    "The agent runs. Check the clocks first. If they are right, a client agent needs a join token: run the command "
                        + "on another node, and put the token into this agent's join_token_file. "
                        + "A certificate from tls.https.cert_file needs a new file and a reload instead.",
                    "serai cluster token -role agent"
                )
            } else if cause == .invalidCertificate {
                (
                    "The agent runs. Name the cluster's CA, and an address that its certificate has.",
                    secure
                )
            } else if cause == .closedByAgent, !base.hasPrefix("https://") {
                ("The port may speak HTTPS.", secure)
            } else {
                ("Start Serai on that machine, or ask another node with -http-addr.", "sudo systemctl start serai")
            }
        return self.failure(client, "\(reason).", remedy: advice.remedy, command: advice.command)
    }

    private static func refusal(_ reply: AgentReply, _ client: APIClient) -> Report {
        let text: String = "The agent at \(client.base) responds with \(reply.status): \(reply.text.prefix(400))"
        return switch reply.status {
        case 403:
            self.failure(
                client, text, remedy: "Use a token with operator:read.",
                command: "serai doctor -token-file operator.token")
        default:
            self.failure(
                client, text, remedy: "Try again, or ask another node with -http-addr.", command: "serai doctor")
        }
    }

    /// Programs get a report whatever happens.
    private static func failure(_ client: APIClient?, _ summary: String, remedy: String, command: String) -> Report {
        let finding = Finding(
            "doctor-failed", .critical, subjects: client.map { [CommandFailure($0.base).text] } ?? [],
            summary: CommandFailure(summary).text, remedy: remedy, command: command)
        var report: Report = .init([finding])
        report.unseen = [Unseen("the whole cluster", why: "the agent has sent no report")]
        return report
    }
}
