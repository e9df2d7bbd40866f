import Agent
import AgentConfig
import ArgumentParser
import Certificates
import Files
import FoundationEssentials
import Terminal
import Units

struct AgentCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "agent", abstract: "Runs a server or a client agent")

    @Argument(parsing: .captureForPassthrough) var arguments: [String] = []

    func run() async throws {
        if self.arguments.contains(where: { ["-h", "-help", "--help"].contains($0) }) {
            let usage: String = "Usage: \(Invocation.programName) agent [flags]\n\n"
            return Output.line(usage + Overview.examples(of: ["agent"]) + "FLAGS:\n" + AgentFlags.help)
        }
        let settings: AgentConfiguration
        do {
            settings = try AgentConfiguration.load(arguments: self.arguments)
        } catch {
            throw CommandFailure("==> \(error)")
        }
        do {
            let arguments = self.arguments
            try await runAgent(settings) { try AgentConfiguration.load(arguments: arguments) }
        } catch {
            throw CommandFailure("==> Error starting agent: \(error)")
        }
    }
}

struct VersionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "version", abstract: "Shows the version")

    @Option(name: .customLong("format")) var format: OutputFormat = .pretty

    func run() async throws {
        switch self.format {
        case .pretty: Output.line(Version.text)
        case .json: Output.line("{\n    \"Version\": \"\(Version.shown)\"\n}")
        }
    }
}

struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Manages the cluster's key and join tokens, and bans nodes",
        subcommands: [
            ClusterAcceptEmpty.self, ClusterInit.self, ClusterKeyStatus.self, ClusterListTokens.self,
            ClusterRevokeToken.self,
            ClusterRotateKey.self, ClusterShutOut.self, ClusterToken.self,
        ])
}

struct ClusterInit: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init", abstract: "Creates the key of a new cluster and tokens to join it",
        discussion: """
            Writes three files with mode 0600. cluster.key is the secret of the cluster. server.token lets a machine join \
            as a server. It contains the secret, so protect it like cluster.key. agent.token lets a machine join as a \
            client agent.

            From these, every node also gets a certificate for HTTPS, which it renews itself.
            """)

    @Option(name: .customLong("out"), help: "Directory for the files. It is created if it does not exist.") var out =
        "."
    @Option(name: .customLong("datacenter"), help: "Datacenter in the commands that are printed.")
    var datacenter = "dc1"

    func run() async throws {
        let keyPath = self.out + "/" + ClusterSecret.fileName
        let paths = [keyPath, self.out + "/server.token", self.out + "/agent.token"]
        if let taken = paths.first(where: { FileManager.default.fileExists(atPath: $0) }) {
            throw CommandFailure(
                "Error! \(taken) already exists: this directory has the files of another cluster. Choose another one with -out"
            )
        }
        try FileSystem.makeFolder(self.out)
        let secret = ClusterSecret.generate()
        do {
            try secret.save(to: keyPath)
            try FileSystem.writeSecret(JoinToken(role: .server, secret: secret).text, to: paths[1])
            try FileSystem.writeSecret(JoinToken(role: .agent, secret: secret).text, to: paths[2])
        } catch let error as CertificatesError {
            throw CommandFailure("Error! \(error)")
        }
        Output.line(self.nextSteps(secret.clusterID))
    }

    private func nextSteps(_ clusterID: String) -> String {
        let datacenter = self.datacenter == "dc1" ? "" : " -datacenter \(self.datacenter)"
        return """
            Created cluster \(clusterID). Files in \(self.out):
              cluster.key    the cluster's secret; keep it in a safe place, each server has a copy
              server.token   for each server, valid for 30 days; as secret as cluster.key
              agent.token    for each client agent, valid for a year

            Next, on each of three servers (with its own address, and the addresses of the others):
              serai agent -server -bootstrap-expect 3 -data-dir DATA\(datacenter) -bind ADDRESS -https-port 8501 \
            -retry-join OTHER -retry-join OTHER -join-token-file server.token
            and on every other machine:
              serai agent -data-dir DATA\(datacenter) -bind ADDRESS -https-port 8501 \
            -retry-join SERVER -join-token-file agent.token
            Delete the token on each machine after it has joined.
            """
    }
}

enum FileSystem {
    static func makeFolder(_ path: String) throws {
        do {
            try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        } catch {
            throw CommandFailure("Error! \(path) can't be created: \(UserFiles.reason(error))")
        }
    }

    /// Writes one line to a new file with mode 0600. Fails if the file already exists.
    static func writeSecret(_ text: String, to path: String) throws {
        let file: OpenFile
        do {
            file = try OpenFile(writing: path, mustBeNew: true)
        } catch {
            throw CommandFailure("Error! \(path) can't be created: \(error.reason)")
        }
        do {
            try file.write(Array((text + "\n").utf8))
            try file.synchronize()
        } catch {
            throw CommandFailure("Error! \(path) can't be written: \(error.reason)")
        }
    }
}
