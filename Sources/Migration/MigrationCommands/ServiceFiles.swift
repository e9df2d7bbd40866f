import AgentConfig
import Certificates
import ConsulTakeover
import Files
import FoundationEssentials
import Glibc
import Terminal
import Units

/// The files of a moved agent in the directories of Serai's package. Consul's files are only read. All calls block.
struct ServiceFiles {
    /// The name of the service, and of its user.
    let name: String
    let configuration: String
    let data: String
    /// Consul's directories and files, each with the path of its copy.
    private(set) var moves: [(from: String, to: String)] = []
    private let machine: AgentMachine
    private var created: [String] = []
    /// These are created last, so that root writes nothing through them.
    private var links: [(path: String, target: String)] = []

    init(name: String, of machine: AgentMachine) throws {
        self.name = name
        self.configuration = "/etc/\(name).d"
        self.data = "/var/lib/\(name)"
        self.machine = machine
        for path in machine.agent.configurationPaths + machine.configuration.tlsFiles where !path.hasPrefix("/") {
            throw unchanged("\(path) is a relative path, and the service has another working directory")
        }
        let clean: (String) -> String = { "/" + $0.split(separator: "/").joined(separator: "/") }
        // Later sources get subdirectories, which keeps their order.
        for (place, path) in machine.agent.configurationPaths.map(clean).enumerated()
        where self.translated(path) == path {
            let name: Substring = path.split(separator: "/").last ?? ""
            self.moves.append(
                (path, self.configuration + (place == 0 && Folder.exists(path) ? "" : "/\(place + 1)/\(name)")))
        }
        self.moves.append((clean(machine.folder.path), self.data))
        if ["local.db", "serai"].contains(where: { FileManager.default.fileExists(atPath: "\(self.data)/\($0)") }) {
            throw unchanged("\(self.data) has the data of another agent: move it aside")
        }
    }

    /// The arguments of `serai agent`.
    var arguments: [String] { self.rewriting.arguments(self.machine.agent.arguments) + ["-data-dir=\(self.data)"] }

    private var rewriting: ConfigurationCopy { .init(movePaths: self.translated) }

    /// A service or a check may depend on the token, so only the operator can replace it.
    func warnOfManagementToken(in bytes: [UInt8], of path: String) {
        let token: [UInt8] = Array(self.machine.configuration.initialManagementToken.exposed.utf8)
        guard !token.isEmpty, bytes.firstRange(of: token) != nil else { return }
        Output.error("Warning: \(path) still has the management token. Replace it by a token with fewer permissions.")
    }

    /// Replaces whole paths, and the directories at their beginning.
    func translated(_ text: String) -> String {
        let isInName: (Character?) -> Bool = { $0.map { $0.isLetter || $0.isNumber || "._-".contains($0) } ?? false }
        var result: String = ""
        var rest: Substring = text[...]
        while let first = rest.first {
            if first == "/", !isInName(result.last),
                let move = self.moves.first(where: {
                    rest.hasPrefix($0.from) && !isInName(rest.dropFirst($0.from.count).first)
                })
            {
                result += move.to
                rest = rest.dropFirst(move.from.count)
            } else {
                result.append(rest.removeFirst())
            }
        }
        return result
    }

    /// Copies the configuration, and the files in the data directory that belong to neither program, such as certificates.
    mutating func copyConfiguration() async throws {
        try self.makeDirectory(self.configuration)
        let state: Set<String> = [
            "serai", "raft", "serf", "services", "checks", "node-id", "acl-tokens.json", "checkpoint-signature",
        ]
        for (from, to) in self.moves { try await self.copy(from, to: to, without: to == self.data ? state : []) }
        for (path, target) in self.links where AgentProcess.link(path) != target {
            guard symlink(target, path) == 0 else { throw FileFailure("create", path, errno) }
            self.created.append(path)
        }
        for path in self.created {
            try execute(["chown", "-h", path.hasPrefix(self.data) ? "\(self.name):" : "root:\(self.name)", path])
        }
    }

    /// This directory decides which of the two services may start, also after a crash.
    var state: String { "\(self.data)/serai" }

    /// The agent must not run.
    mutating func copyState() async throws {
        let unfinished: String = "\(self.state).new"
        if Folder.exists(unfinished) { try FileManager.default.removeItem(atPath: unfinished) }
        try await self.copy(self.machine.folder.own, to: unfinished, without: ["agent.log"])
        try execute(["chown", "-hR", "\(self.name):", self.data])
        try FileManager.default.moveItem(atPath: unfinished, toPath: self.state)
        try Folder.synchronize(self.data)
    }

    /// The new agent may have accepted a registration, so its state is only moved aside.
    func removeCopies() throws {
        if Folder.exists(self.state) {
            try FileManager.default.moveItem(atPath: self.state, toPath: "\(self.state).failed-\(time(nil))")
        }
        for path in self.created.reversed() { remove(path) }
    }

    private mutating func makeDirectory(_ path: String) throws {
        if AgentProcess.link(path) != nil, path.hasPrefix("\(self.configuration)/") || path.hasPrefix("\(self.data)/") {
            throw CommandFailure("\(path) is a link: remove it")
        }
        if Folder.exists(path) { return }
        try self.makeDirectory(URL(fileURLWithPath: path).deletingLastPathComponent().path)
        guard mkdir(path, 0o700) == 0, chmod(path, 0o750) == 0 else { throw FileFailure("create", path, errno) }
        self.created.append(path)
        try Folder.synchronize(parentOf: path)
    }

    /// Reads as the agent's user, so that no link gives it one of root's files. Links stay links.
    private mutating func copy(_ from: String, to: String, without skipped: Set<String>) async throws {
        var status: stat = .init()
        let isSource: Bool = self.moves.contains { $0.from == from }
        guard (isSource ? stat(from, &status) : lstat(from, &status)) == 0 else {
            throw FileFailure("read", from, errno)
        }
        let kind: mode_t = status.st_mode & S_IFMT
        let isReadable: Bool = try await self.machine.agent.asOwner { faccessat(AT_FDCWD, from, R_OK, AT_EACCESS) == 0 }
        guard [S_IFDIR, S_IFREG, S_IFLNK].contains(kind) else { return }
        guard isReadable else {
            return Output.error("Warning: \(from) is not copied, because the agent can't read it.")
        }
        if kind == S_IFDIR {
            try self.makeDirectory(to)
            for name in try Folder.names(in: from) where !skipped.contains(name) {
                try await self.copy("\(from)/\(name)", to: "\(to)/\(name)", without: [])
            }
            return
        }
        try self.makeDirectory(URL(fileURLWithPath: to).deletingLastPathComponent().path)
        if kind == S_IFLNK, let target = AgentProcess.link(from) {
            let absolute: URL = .init(
                fileURLWithPath: target, relativeTo: URL(fileURLWithPath: from).deletingLastPathComponent())
            return self.links.append((to, self.translated(absolute.absoluteURL.standardized.path)))
        }
        var bytes: [UInt8] = try await self.machine.agent.asOwner { try UserFiles.read(from, atMost: 1 << 30) }
        let isState: Bool = to.hasPrefix("\(self.data)/")
        if isState ? from == self.machine.folder.joinFile : to.hasSuffix(".hcl") || to.hasSuffix(".json") {
            let copy: (text: String, isParsed: Bool)? = String(validating: bytes, as: UTF8.self).map(
                self.rewriting.file)
            if let copy { bytes = Array(copy.text.utf8) }
            if copy?.isParsed != true {
                Output.error(
                    "Warning: \(from) is not valid HCL or JSON in UTF-8. Check \(to) for old paths and for tokens.")
            }
        }
        if !isState { self.warnOfManagementToken(in: bytes, of: to) }
        // An interrupted run may have written it.
        if FileManager.default.fileExists(atPath: to), try UserFiles.read(to, atMost: 1 << 30) != bytes {
            throw CommandFailure("\(to) exists: move it aside")
        }
        self.created.append(to)
        let mode: mode_t = status.st_mode & 0o100 == 0 ? 0o640 : 0o750
        try SecretFile.write(bytes, to: to, mode: isState ? mode & 0o700 : mode)
    }
}
