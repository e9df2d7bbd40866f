import AgentConfig
import Files
import FoundationEssentials
import Glibc
import Terminal
import Units

/// A running `consul agent` or `serai agent` on this machine, from `/proc`.
struct AgentProcess: Sendable {
    let id: pid_t
    let program: String
    /// The arguments after `agent`. Both programs take the same ones.
    let arguments: [String]
    let user: uid_t
    let group: gid_t
    /// The lines of `/proc/ID/status`, by their names.
    private let status: [Substring: [Substring]]

    var folder: String { "/proc/\(self.id)" }

    /// Nil for another program, and for a process that this user may not look at.
    init?(id: pid_t) {
        let folder: String = "/proc/\(id)"
        let words: [String] = Self.texts("\(folder)/cmdline")
        guard words.count > 1, words[1] == "agent", let link = Self.link("\(folder)/exe"),
            Self.link("\(folder)/ns/net") == Self.link("/proc/self/ns/net"),
            let name = link.split(separator: "/").last, name.hasPrefix("consul") || name.hasPrefix("serai"),
            let status = try? UserFiles.read("\(folder)/status")
        else { return nil }
        let lines: [[Substring]] = String(decoding: status, as: UTF8.self).split(separator: "\n").map {
            $0.split { ": \t".contains($0) }
        }
        let fields: [Substring: [Substring]] = Dictionary(lines.map { ($0.first ?? "", Array($0.dropFirst())) }) { $1 }
        // The second number of each line is the effective id.
        let ids: [UInt32] = [fields["Uid"], fields["Gid"]].compactMap { $0?.dropFirst().first.flatMap { UInt32($0) } }
        guard ids.count == 2 else { return nil }
        self.status = fields
        // The file of an upgraded program is a new one with the same path.
        let suffix: String = " (deleted)"
        self.program = link.hasSuffix(suffix) ? String(link.dropLast(suffix.count)) : link
        (self.id, self.arguments, self.user, self.group) = (id, Array(words.dropFirst(2)), ids[0], ids[1])
    }

    static var all: [AgentProcess] { self.numbers(in: "/proc").compactMap { AgentProcess(id: $0) } }

    /// The names in a folder that are numbers.
    static func numbers(in folder: String) -> [Int32] {
        ((try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []).compactMap { Int32($0) }
    }

    static func link(_ path: String) -> String? { try? FileManager.default.destinationOfSymbolicLink(atPath: path) }

    /// The texts of a file in which each ends with a zero byte.
    static func texts(_ path: String) -> [String] {
        ((try? UserFiles.read(path)) ?? []).split(separator: 0, omittingEmptySubsequences: false).dropLast()
            .map { String(decoding: $0, as: UTF8.self) }
    }

    var isSerai: Bool { self.program.split(separator: "/").last?.hasPrefix("serai") == true }

    /// Reads its arguments as Serai would. This changes the working directory to that of the agent.
    func configuration(asConsul: Bool = false) throws -> AgentConfiguration {
        guard chdir("\(self.folder)/cwd") == 0 else { throw CommandFailure("its working directory can't be entered") }
        return try AgentConfiguration.examine(arguments: self.arguments, asConsul: asConsul)
    }

    /// The values of `-config-dir` and `-config-file`.
    var configurationPaths: [String] {
        let words: [String] = self.arguments.flatMap { $0.split(separator: "=", maxSplits: 1).map(String.init) }
        return zip(words, words.dropFirst()).filter { $0.0.hasSuffix("-config-dir") || $0.0.hasSuffix("-config-file") }
            .map(\.1)
    }

    /// Runs `body` with the agent's user and group. So new files are the agent's, and no link in its folders leads root astray.
    func asOwner<Value>(_ body: () async throws -> Value) async throws -> Value {
        let (user, group): (uid_t, gid_t) = (geteuid(), getegid())
        if user == self.user { return try await body() }
        let groups: [gid_t] = self.status["Groups"]?.compactMap { gid_t($0) } ?? []
        guard setgroups(groups.count, groups) == 0, setegid(self.group) == 0, seteuid(self.user) == 0 else {
            throw CommandFailure("Error! Run this as root")
        }
        defer { _ = (seteuid(user), setegid(group), setgroups(0, nil)) }
        return try await body()
    }

    /// The numbers of those that an agent has although it is not root, such as the one for port 53.
    var capabilities: [Int] {
        let bits: UInt64 = self.user == 0 ? 0 : self.status["CapEff"]?.first.flatMap { UInt64($0, radix: 16) } ?? 0
        return (0..<64).filter { bits >> UInt64($0) & 1 == 1 }
    }

    var fileMask: mode_t { self.status["Umask"]?.first.flatMap { mode_t($0, radix: 8) } ?? 0o022 }

    /// The words that run a command with the agent's user, groups, capabilities and limit of open files.
    func running(_ command: [String]) -> [String] {
        let limits: [Substring] =
            String(decoding: (try? UserFiles.read("\(self.folder)/limits")) ?? [], as: UTF8.self)
            .split(separator: "\n").first { $0.hasPrefix("Max open files") }?.split(separator: " ") ?? []
        let limited: [String] = limits.count < 5 ? [] : ["prlimit", "--nofile=\(limits[3]):\(limits[4])", "--"]
        if geteuid() == self.user { return limited + command }
        let groups: String = self.status["Groups"]?.joined(separator: ",") ?? ""
        let granted: String = self.capabilities.map { "+cap_\($0)" }.joined(separator: ",")
        return limited
            + [
                "setpriv", "--reuid=\(self.user)", "--regid=\(self.group)",
                groups.isEmpty ? "--clear-groups" : "--groups=\(groups)",
            ]
            + (granted.isEmpty ? [] : ["--inh-caps=\(granted)", "--ambient-caps=\(granted)"]) + ["--"] + command
    }

    /// Its service may hide folders, so this looks through its own root. `access` would ask for root's rights.
    func canRun(_ program: String) async throws -> Bool {
        let root: Int32 = open("/proc/\(self.id)/" + "root", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        defer { if root >= 0 { close(root) } }
        return try await self.asOwner { faccessat(root, "." + program, X_OK, AT_EACCESS) == 0 }
    }

    /// Gives the agent no time to leave the cluster, which would end its sessions. Returns when its ports are free.
    static func kill(_ id: pid_t) async throws {
        guard Glibc.kill(id, SIGKILL) == 0 || errno == ESRCH else {
            throw CommandFailure("Error! Process \(id) can't be stopped: run this as root")
        }
        try await waitUntil(atMost: .seconds(5)) { !self.isRunning(id) }
    }

    /// A process that only waits for its parent has one thread, and no files.
    static func isRunning(_ id: pid_t) -> Bool {
        let status: String = .init(decoding: (try? UserFiles.read("/proc/\(id)/status")) ?? [], as: UTF8.self)
        return !status.isEmpty && !(status.contains("State:\tZ") && status.contains("Threads:\t1\n"))
    }
}

extension AgentConfiguration {
    /// The ways to this agent's HTTP API, as `Endpoint.base` writes them.
    var apiAddresses: [String] {
        let listeners: [(String, Int?, [String])] = [
            ("http", self.ports.http, self.httpAddresses), ("https", self.ports.https, self.httpsAddresses),
        ]
        return listeners.flatMap { scheme, port, hosts -> [String] in
            guard let port else { return [] }
            return hosts.map { host in
                if host.hasPrefix("unix://") { return host }
                let near: String = host == "0.0.0.0" ? "127.0.0.1" : host == "::" ? "::1" : host
                return "\(scheme)://\(near.contains(":") ? "[\(near)]" : near):\(port)"
            }
        }
    }
}
