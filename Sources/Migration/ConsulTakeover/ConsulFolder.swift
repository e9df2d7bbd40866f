import Certificates
import ClusterAPI
import ConsulGossip
import Files
import FoundationEssentials
import Glibc
import JSON
import Units

/// Why a file of Consul's agent can't be used. The text is for the operator.
public struct TakeoverFailure: Error, CustomStringConvertible {
    public let description: String

    init(_ description: String) { self.description = description }
}

/// The data directory of a Consul agent. Serai keeps its own files in the folder `serai` there, because both have a
/// `node-id`, an `acl-tokens.json` and a `raft`. All calls block.
public struct ConsulFolder: Sendable {
    public let path: String
    public var own: String { "\(self.path)/serai" }
    /// Serai reads it after Consul's configuration. It replaces the keys that say how to join.
    public var joinFile: String { "\(self.own)/join.json" }
    public var takenFile: String { "\(self.own)/taken-over" }
    private var moveFile: String { "\(self.own)/move.json" }

    private static let folders: [String] = ["serf", "services", "checks"]

    /// Nil for any other directory. It stays such a directory when Consul's files are deleted.
    public init?(_ path: String) {
        self.path = path
        let exists = { (name: String) -> Bool in FileManager.default.fileExists(atPath: "\(path)/\(name)") }
        guard !path.isEmpty, !exists("local.db"), (Self.folders + ["serai/taken-over"]).contains(where: exists) else {
            return nil
        }
    }

    /// Nil unless the directory is the folder `serai` of such a directory.
    public init?(around directory: String) {
        guard directory.hasSuffix("/serai") else { return nil }
        self.init(String(directory.dropLast("/serai".count)))
    }

    /// The paths of the files in a folder, sorted. Consul's unfinished ones are left out.
    func files(in folder: String) throws(TakeoverFailure) -> [String] {
        let path: String = "\(self.path)/\(folder)"
        guard FileManager.default.fileExists(atPath: path) else { return [] }
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: path) else {
            throw TakeoverFailure("\(path) can't be read: run Serai as the user of Consul")
        }
        return names.filter { !$0.hasSuffix("tmp") }.sorted().map { "\(path)/\($0)" }.filter { file in
            var status: stat = stat()
            return stat(file, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
        }
    }

    static func read(_ file: String) throws(TakeoverFailure) -> [UInt8] {
        guard let bytes = try? OpenFile(reading: file).readToEnd() else {
            throw TakeoverFailure("\(file) can't be read: run Serai as the user of Consul")
        }
        return bytes
    }

    static func write(_ bytes: [UInt8], to file: String) throws(TakeoverFailure) {
        let folder: String = .init(file[..<(file.lastIndex(of: "/") ?? file.endIndex)])
        try? FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        do throws(CertificatesError) { try SecretFile.write(bytes, to: file) } catch {
            throw TakeoverFailure("\(error)")
        }
    }

    // MARK: - The program that has run last

    /// When Consul has last changed a file, in nanoseconds since 1970.
    private func lastChange() throws(TakeoverFailure) -> Int {
        var newest: Int = 0
        for folder in Self.folders + ["checks/state"] {
            for file in try self.files(in: folder) { newest = max(newest, Self.lastChange(of: file)) }
        }
        return newest
    }

    static func lastChange(of file: String) -> Int {
        var status: stat = stat()
        guard stat(file, &status) == 0 else { return 0 }
        return min(max(status.st_mtim.tv_sec, 0), 9_000_000_000) * 1_000_000_000 + status.st_mtim.tv_nsec
    }

    /// True at Serai's first start here, and after `forgetTakeover`.
    public var needsTakeover: Bool { !FileManager.default.fileExists(atPath: self.takenFile) }

    /// True if Consul has run after the takeover. That may be a mistake, so its old registrations must not replace Serai's.
    public func hasNewerFiles() throws(TakeoverFailure) -> Bool {
        if self.needsTakeover { return false }
        let text: String = .init(decoding: try Self.read(self.takenFile), as: UTF8.self)
        return try self.lastChange() > Int(text.filter { !$0.isWhitespace }) ?? 0
    }

    public func noteTakeover() throws(TakeoverFailure) {
        try Self.write(Array("\(try self.lastChange())\n".utf8), to: self.takenFile)
    }

    /// The next start of Serai takes over again.
    public func forgetTakeover() { unlink(self.takenFile) }

    // MARK: - Tokens and keys

    /// The tokens that were set over the API, if Consul has stored them.
    public func tokens() throws(TakeoverFailure) -> AccessTokenSlots.Chosen {
        let file: String = "\(self.path)/acl-tokens.json"
        guard FileManager.default.fileExists(atPath: file) else { return [:] }
        guard let json = try? JSONValue.parse(try Self.read(file)) else {
            throw TakeoverFailure("\(file) can't be read")
        }
        var chosen: AccessTokenSlots.Chosen = [:]
        for (name, value) in json.fields {
            if let slot = AccessTokens.Slot(named: name), let token = value.text, !token.isEmpty {
                chosen[slot] = Secret(token)
            }
        }
        return chosen
    }

    public func write(tokens: AccessTokenSlots.Chosen) throws(TakeoverFailure) {
        guard tokens != (try? self.tokens()) else { return }
        var fields: [String: JSONValue] = [:]
        for (slot, token) in tokens { fields[slot.rawValue] = .string(token.exposed) }
        // This is the recovery token's name before Consul 1.11.
        fields["agent_master"] = fields[AccessTokens.Slot.recovery.rawValue]
        try Self.write(JSONValue(fields).encoded(), to: "\(self.path)/acl-tokens.json")
    }

    /// The wire, with the keys of Consul's keyring, if it has one.
    public func gossipWire() throws(TakeoverFailure) -> GossipWire {
        let file: String = "\(self.path)/serf/local.keyring"
        var texts: [String] = []
        if FileManager.default.fileExists(atPath: file) {
            texts = (try? JSONValue.parse(try Self.read(file)))?.elements.compactMap(\.text) ?? [""]
        }
        let keys: [[UInt8]] = texts.map { (try? Base64.decode($0)) ?? [] }
        guard keys.allSatisfy({ [16, 24, 32].contains($0.count) }) else {
            throw TakeoverFailure("the gossip key can't be read from \(file)")
        }
        return GossipWire(keys: keys)
    }

    // MARK: - The move

    /// `serai migrate node` leaves this for Serai's agent, and for the way back.
    public struct Move: Sendable, Codable {
        /// The agent in Consul's gossip.
        public var member: GossipState
        public var servers: [GossipAddress]
        /// The path of Consul's program.
        public var program: String
        /// Serai's `advertise_addr` at the time of the move. The member's address follows a change of it.
        public var advertised: String?

        public init(member: GossipState, servers: [GossipAddress], program: String, advertised: String? = nil) {
            self.advertised = advertised
            (self.member, self.servers, self.program) = (member, servers, program)
        }
    }

    /// Nil unless the machine has moved, and the migration is not finished.
    public func move() throws(TakeoverFailure) -> Move? {
        guard FileManager.default.fileExists(atPath: self.moveFile) else { return nil }
        guard let move = try? JSONDecoder().decode(Move.self, from: Data(try Self.read(self.moveFile))) else {
            throw TakeoverFailure("\(self.moveFile) can't be read")
        }
        return move
    }

    /// - Parameter move: nil removes it.
    public func store(_ move: Move?) throws(TakeoverFailure) {
        guard let move else { return _ = unlink(self.moveFile) }
        try Self.write(Array((try? JSONEncoder().encode(move)) ?? Data()), to: self.moveFile)
    }

    /// Tells Serai's agent how to join.
    /// - Parameter overrides: more settings that replace those of Consul's files.
    public func store(servers: [String], joinToken: String, overrides: [String: JSONValue] = [:])
        throws(TakeoverFailure)
    {
        let tokenFile: String = "\(self.own)/agent.token"
        try Self.write(Array("\(joinToken)\n".utf8), to: tokenFile)
        var settings: [String: JSONValue] = overrides
        settings["retry_join"] = .array(servers.map { .string($0) })
        settings["join_token_file"] = .string(tokenFile)
        try Self.write(JSONValue(settings).encoded(escaping: .minimal) + [UInt8(ascii: "\n")], to: self.joinFile)
    }
}
