import APIClient
import Files
import FoundationEssentials
import Glibc
import Terminal
import Units

/// A service of systemd.
struct SystemdUnit {
    let name: String

    init(name: String) { self.name = name }

    /// Nil unless the agent is the main process of a service.
    init?(of agent: AgentProcess) throws {
        let groups: String = .init(decoding: try UserFiles.read("\(agent.folder)/cgroup"), as: UTF8.self)
        guard Folder.exists("/run/systemd/system"),
            let name = groups.split(whereSeparator: { $0 == "/" || $0 == "\n" }).last(where: {
                $0.hasSuffix(".service")
            })
        else { return nil }
        self.name = String(name)
        guard try self.property("MainPID") == "\(agent.id)" else { return nil }
    }

    /// There is no main process yet while the start waits for its turn, or for `ExecStartPre`.
    var isRunning: Bool {
        guard let text = try? Self.control("show", "-p", "MainPID", "-p", "Job", self.name) else { return true }
        return text.contains { $0.isNumber && $0 != "0" }
    }

    var log: String { "journalctl -u \(self.name)" }

    func dropIn(_ file: String) -> String { "/etc/systemd/system/\(self.name).d/\(file).conf" }

    func property(_ key: String) throws -> String { try Self.control("show", "--value", "-p", key, "--", self.name) }

    /// - Parameter relation: a property such as `BoundBy`.
    func units(_ relation: String) throws -> [SystemdUnit] {
        try self.property(relation).split(separator: " ").map { SystemdUnit(name: String($0)) }
    }

    /// The text after `PROGRAM agent` in `ExecStart`, with its variables. Nil if a shell or a wrapper starts the agent.
    func writtenArguments() throws -> String? {
        var lines: [String] = []
        for path in try [self.property("FragmentPath")]
            + self.property("DropInPaths").split(separator: " ").map(String.init)
        {
            for line in try UserFiles.text(path).split(whereSeparator: \.isNewline).map({ $0.trimmed })
            where !line.hasPrefix("#") && !line.hasPrefix(";") {
                lines.append(lines.last?.hasSuffix("\\") == true ? "\(lines.removeLast().dropLast()) \(line)" : line)
            }
        }
        let settings: [[String]] = lines.map { $0.split(separator: "=", maxSplits: 1).map { $0.trimmed } }
        let words: [Substring] =
            settings.last { $0.first == "ExecStart" }?.last?.split(maxSplits: 2, whereSeparator: \.isWhitespace) ?? []
        guard words.count == 3, words[1] == "agent", words[0].hasPrefix("/"),
            let main = pid_t(try self.property("MainPID")),
            URL(fileURLWithPath: String(words[0])).resolvingSymlinksInPath().path == AgentProcess(id: main)?.program
        else { return nil }
        return String(words[2])
    }

    /// Reads changed unit files, kills the main process, and runs `body` when systemd has noticed that.
    func kill(then body: () async throws -> Void) async throws {
        // `ExecStop=consul leave` would end the sessions, and a restart by systemd would come too early.
        let temporary: String = "/run/systemd/system/\(self.name).d/zz-serai-swap.conf"
        try Self.write("[Service]\nRestart=no\nExecStop=\n", to: temporary)
        defer {
            unlink(temporary)
            do { try Self.control("daemon-reload") } catch { Output.error("\(error)") }
        }
        try Self.control("daemon-reload")
        if let running = pid_t(try self.property("MainPID")), running > 0 { try await AgentProcess.kill(running) }
        // A stop job would stop the services that require this one, too.
        try await waitUntil(atMost: .seconds(5)) {
            try !["active", "deactivating"].contains(self.property("ActiveState"))
        }
        // This fails for a unit that systemd has unloaded.
        _ = try? Self.control("reset-failed", self.name)
        try await body()
    }

    func start() throws { try Self.control("start", "--no-block", "--", self.name) }

    static func quoted(_ words: [String]) -> String {
        let escapes: [Character: String] = [
            "\\": "\\\\", "\"": "\\\"", "%": "%%", "$": "$$", "\n": "\\n", "\r": "\\r", "\r\n": "\\r\\n",
        ]
        return words.map { "\"" + $0.map { escapes[$0] ?? String($0) }.joined() + "\"" }.joined(separator: " ")
    }

    static func write(_ text: String, to path: String) throws {
        try? FileManager.default.createDirectory(
            atPath: String(path[..<(path.lastIndex(of: "/") ?? path.endIndex)]), withIntermediateDirectories: true)
        do throws(FileFailure) {
            try UserFiles.replace(path, with: Array(text.utf8))
        } catch {
            throw CommandFailure("Error! \(error.text). Run this as root")
        }
    }

    @discardableResult
    static func control(_ words: String...) throws -> String { try execute(["systemctl"] + words) }
}

/// Changes only the program of a service, with a drop-in. Its user, limits and dependencies stay.
struct SystemdSupervisor: Supervisor {
    private let unit: SystemdUnit
    private let arguments: String
    /// Consul may have them from its file, by `setcap`.
    private let capabilities: [Int]
    /// The running units with `BindsTo=` this one. They stop with its process.
    private let bound: [SystemdUnit]

    init(_ unit: SystemdUnit, running agent: AgentProcess) throws {
        self.unit = unit
        self.arguments = try unit.writtenArguments() ?? SystemdUnit.quoted(agent.arguments)
        self.capabilities = agent.capabilities
        self.bound = try unit.units("BoundBy").filter { try $0.property("ActiveState") == "active" }
    }

    var isRunning: Bool { self.unit.isRunning }
    var log: String { self.unit.log }

    func remark(on program: String) -> String { "The service \(self.unit.name) runs \(program), also after a reboot." }

    func replace(by program: String, isSerai: Bool, between: () async throws -> Void) async throws {
        if isSerai {
            try SystemdUnit.write(
                "# serai migrate node -back removes this file.\n[Service]\nExecStart=\n"
                    + "ExecStart=\(SystemdUnit.quoted([program])) agent \(self.arguments)\n"
                    + self.capabilities.map { "AmbientCapabilities=\($0)\n" }.joined(), to: self.unit.dropIn("zz-serai")
            )
        } else {
            unlink(self.unit.dropIn("zz-serai"))
        }
        try await self.unit.kill {
            try await between()
            try self.unit.start()
            for unit in self.bound where (try? unit.start()) == nil {
                Output.error("Warning: \(unit.name) has stopped with the agent. Start it again.")
            }
        }
    }
}
