import APIClient
import AgentConfig
import ArgumentParser
import ConsulTakeover
import Files
import Glibc
import LocalAgent
import NIOCore
import NIOPosix
import Terminal

struct MigrateService: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "service", abstract: "Moves this machine's agent from Consul's systemd service to Serai's",
        discussion: """
            Run it as root, after the finish. It copies the configuration to /etc/serai.d and the data to /var/lib/serai, and \
            starts serai.service in the place of Consul's. If a server uses that name, it takes serai-agent. Sessions go on. \
            Afterwards, Consul's package, user and directories can be removed.
            """)
    @Flag(
        name: .customLong("force"),
        help:
            "Go on although scripts and written files may not work in the service's sandbox, or the HTTP port must close."
    )
    var isForced: Bool = false
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let machine: AgentMachine = try .init(self.api)
        guard machine.agent.isSerai, let old = try SystemdUnit(of: machine.agent) else {
            throw unchanged("it is not a systemd service that runs Serai")
        }
        if ["serai.service", "serai-agent.service"].contains(old.name) {
            return self.api.show("\(old.name) runs the agent already.", orAs: "Service", old.name)
        }
        let packaged: SystemdUnit = .init(name: "serai.service")
        guard try packaged.property("LoadState") == "loaded" else {
            throw unchanged("there is no serai.service: install Serai's package")
        }
        let name: String = packaged.isRunning || Folder.exists("/var/lib/serai/raft") ? "serai-agent" : "serai"
        let new: SystemdUnit = .init(name: "\(name).service")
        try await self.check(machine, from: old, to: new)
        var files: ServiceFiles = try .init(name: name, of: machine)
        let risks: [String] = Self.risks(machine, files)
        guard risks.isEmpty || self.isForced else {
            throw unchanged(
                "\(risks.joined(separator: "; ")). Prepare for that, such as with systemctl edit \(name), and add -force"
            )
        }
        for number in [SIGHUP, SIGPIPE, SIGINT, SIGTERM] { signal(number, SIG_IGN) }
        do {
            // With the server's user, the agent and its scripts could read the cluster's key.
            if getpwnam(name) == nil {
                try execute([
                    "useradd", "--system", "--user-group", "--home-dir=\(files.data)", "--shell=/usr/sbin/nologin",
                    name,
                ])
            }
            try await files.copyConfiguration()
            for path in machine.configuration.tlsFiles.map(files.translated)
            where
                (try? execute(["setpriv", "--reuid=\(name)", "--regid=\(name)", "--init-groups", "test", "-r", path]))
                == nil
            {
                throw CommandFailure("the user \(name) can't read \(path)")
            }
            try Self.install(new, like: packaged, replacing: old, files)
        } catch {
            try files.removeCopies()
            throw unchanged("\(error)")
        }
        do {
            try await Self.swap(machine, from: old, to: new, &files)
        } catch {
            throw await Self.undo(after: error, from: old, to: new, files)
        }
        try SystemdUnit.control("disable", "--quiet", old.name)
        let lines: [String] =
            ["\(new.name) runs the agent now, and \(old.name) is disabled. Let your tools write to the new paths:"]
            + files.moves.map { "  \($0.from) is now \($0.to)" }
            + ["Its flags are in \(new.dropIn("from-consul")). You can remove Consul's package."]
        self.api.show(lines.joined(separator: "\n"), orAs: "Service", new.name)
    }

    private func check(_ machine: AgentMachine, from old: SystemdUnit, to new: SystemdUnit) async throws {
        let reply: AgentReply = try await machine.client.respond(
            .GET, AgentMachine.phasePath, query: [], body: nil, timeout: .seconds(10))
        guard reply.status == 200 else { throw unchanged("no server of Serai responds") }
        guard ["finished", "none"].contains(try reply.decoded([String: String].self)["Phase"]) else {
            throw unchanged("the migration is not finished")
        }
        if new.isRunning { throw unchanged("\(new.name) is running: stop it") }
        if let problem = machine.configuration.problems.first {
            throw unchanged("its configuration has an error: \(problem)")
        }
        let dependent: [String] = try ["RequiredBy", "BoundBy", "ConsistsOf"].flatMap(old.units).map(\.name)
        guard dependent.isEmpty else {
            throw unchanged(
                "these units would stop with \(old.name): \(dependent.joined(separator: ", ")). Give them Wants=\(new.name) instead, "
                    + "and run systemctl daemon-reload")
        }
    }

    private static func risks(_ machine: AgentMachine, _ files: ServiceFiles) -> [String] {
        let own: AgentConfiguration = machine.configuration
        var found: [String] = []
        if own.local.allowsLocalScripts || own.local.allowsScripts || !own.watches.isEmpty {
            found.append("script checks and watches would run as the user \(files.name), in a sandbox")
        }
        var written: [String] = (own.httpAddresses + own.httpsAddresses + own.grpcAddresses + own.grpcTLSAddresses)
            .filter { $0.hasPrefix("unix://") }.map { String($0.dropFirst("unix://".count)) }
        for case .text(let path)? in ["log_file", "pid_file"].map(own.written(at:)) where !path.isEmpty {
            written.append(path)
        }
        for path in written.map(files.translated)
        where !["/var/lib", "/var/log", "/run"].contains(where: { path.hasPrefix("\($0)/\(files.name)/") }) {
            found.append("the user \(files.name) can't write \(path) in its sandbox")
        }
        if ListeningSockets(of: machine.agent.id, ports: machine.httpPorts).isEmpty {
            found.append("the HTTP port would close for a moment")
        }
        return found
    }

    /// Afterwards a reboot starts exactly one of the services.
    private static func install(
        _ unit: SystemdUnit, like packaged: SystemdUnit, replacing old: SystemdUnit, _ files: ServiceFiles
    ) throws {
        var lines: [String] = [
            "[Unit]", "ConditionPathExists=\(files.state)",
            "[Service]", "ExecStart=", "ExecStart=/usr/bin/serai agent \(SystemdUnit.quoted(files.arguments))",
            "ExecReload=",
        ]
        // `serai validate` does not know the flags, without which the files may be incomplete.
        let validation: [String] = ["/usr/bin/serai", "validate", "-quiet"] + files.moves.dropLast().map(\.to)
        if (try? execute(validation)) != nil { lines.append("ExecReload=\(SystemdUnit.quoted(validation))") }
        lines.append("ExecReload=/bin/sh -c 'kill -HUP $MAINPID'")
        if unit.name != packaged.name {
            try SystemdUnit.write(
                try UserFiles.text(packaged.property("FragmentPath")), to: "/etc/systemd/system/\(unit.name)")
            lines += ["User", "Group", "StateDirectory", "RuntimeDirectory", "LogsDirectory"].flatMap {
                ["\($0)=", "\($0)=\(files.name)"]
            }
        }
        files.warnOfManagementToken(in: Array(lines.joined().utf8), of: unit.dropIn("from-consul"))
        try SystemdUnit.write(lines.joined(separator: "\n") + "\n", to: unit.dropIn("from-consul"))
        try SystemdUnit.write(
            "# \(unit.name) runs the agent.\n[Unit]\nConditionPathExists=!\(files.state)\n",
            to: old.dropIn("zz-serai-retired"))
        try SystemdUnit.control("enable", "--quiet", unit.name)
    }

    private static func swap(
        _ machine: AgentMachine, from old: SystemdUnit, to new: SystemdUnit, _ files: inout ServiceFiles
    ) async throws {
        let sockets: ListeningSockets = .init(of: machine.agent.id, ports: machine.httpPorts)
        defer { sockets.close() }
        try await old.kill {
            try await files.copyState()
            if ConsulFolder(files.data).flatMap({ sockets.offer(in: $0) }) == nil { sockets.close() }
            try execute(["chown", "-hR", "\(files.name):", files.state])
            // This returns when the agent is ready. The offer needs the cooperative pool meanwhile.
            _ = try await NIOThreadPool.singleton.runIfActive { try SystemdUnit.control("start", new.name) }
        }
    }

    private static func undo(after error: any Error, from old: SystemdUnit, to new: SystemdUnit, _ files: ServiceFiles)
        async -> CommandFailure
    {
        var state: String = "runs again"
        do {
            try await new.kill {
                try SystemdUnit.control("stop", new.name)
                try files.removeCopies()
                try SystemdUnit.control("start", old.name)
            }
        } catch {
            state = "does not start either: \(error)"
        }
        return CommandFailure("\(error)\n\(old.name) \(state). The log tells more: \(new.log)")
    }
}
