import Certificates
import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import Raft
import RaftRecovery
import Storage
import Synchronization
import Transport
import Units

/// Servers move to new machines with copies of their disks. If the old machines boot, they are a quorum too, and call only each other.
/// So each server keeps the former addresses in a file, and the leader asks there.
///
/// A move looks like a clone for a test, where the old machines are the real ones. So nothing stops, and an operator decides.
struct OldMachineFinder: RepeatedJob {
    private struct Place: Equatable {
        let address: String
        /// The second of the move, since 1970.
        let time: UInt64
    }

    let server: Server
    private var members: [Member]
    /// Nil until the file is read.
    private var places: [Place]?
    private var saved: [Place] = []
    private var sighted: [String] = []
    private var rounds: Int = 0

    private static let placesMax: Int = 16
    private static let lookingSeconds: UInt64 = 30 * 24 * 3600

    init(server: Server) { (self.server, self.members) = (server, server.membersAtStart) }

    mutating func work() async throws {
        let places: [Place] = try await self.notePlaces()
        self.rounds += 1
        guard self.rounds.isMultiple(of: 5) else { return }
        var found: [Member] = []
        if self.server.isLeader, self.server.isRunning, !places.isEmpty {
            let survey: Survey = try await self.server.surveyUnnoticed(Set(places.map(\.address)))
            // A member that answers at two addresses knows its new one, at the latest in the next round.
            found = survey.servers.filter { old in
                old.leader != 0 && self.members.contains { $0.id.rawValue == old.id }
                    && old.members.contains { $0.id == old.id && $0.address == old.place }
            }.map { Member(id: NodeID($0.id), name: $0.name, address: $0.place) }
        }
        let before: [String] = exchange(&self.sighted, with: found.map(\.address))
        let certain: [Member] = found.filter { before.contains($0.address) }.sorted { $0.name < $1.name }
        let isNews: Bool = self.server.life.withLock { exchange(&$0.oldMachines, with: certain) }.isEmpty
        if isNews, let finding = self.server.findingOfOldMachines { self.server.logger.error("\(finding.logLine)") }
    }

    private mutating func notePlaces() async throws -> [Place] {
        let path: String = "\(self.server.settings.dataDirectory)/former-addresses"
        if self.places == nil {
            self.saved = try await self.server.files.run { try Self.read(path) }
            self.places = self.saved
        }
        let (present, now): ([Member], UInt64) = (
            self.server.currentConfiguration.allMembers, self.server.wallTime / 1_000_000_000
        )
        if present.isEmpty { return [] }
        let moved: [Member] = exchange(&self.members, with: present).filter { old in
            present.contains { $0.id == old.id && $0.address != old.address }
        }
        let all: [Place] = (self.places ?? []) + moved.map { Place(address: $0.address, time: now) }
        let places: [Place] = all.filter { place in
            now - min(now, place.time) < Self.lookingSeconds && !present.contains { $0.address == place.address }
        }.suffix(Self.placesMax)
        self.places = places
        guard places != self.saved else { return places }
        let text: String = places.map { "\($0.time) \($0.address)\n" }.joined()
        try await self.server.files.run { try SecretFile.write(Array(text.utf8), to: path) }
        self.saved = places
        return places
    }

    private static func read(_ path: String) throws -> [Place] {
        let files = PosixFileSystem()
        guard try files.size(path) != nil else { return [] }
        return String(decoding: try files.read(path, at: 0, count: 16_384), as: UTF8.self).split(separator: "\n")
            .compactMap { line in
                let words: [Substring] = line.split(separator: " ")
                guard words.count == 2, let time = UInt64(words[0]) else { return nil }
                return Place(address: String(words[1]), time: time)
            }
    }
}

extension Server {
    var findingOfOldMachines: Finding? {
        let old: [Member] = self.life.withLock { $0.oldMachines }
        if old.isEmpty { return nil }
        return Finding(
            "node-copied", .critical, subjects: old.map(\.name),
            summary:
                "A second cluster with the same identity takes writes, at the former addresses of these servers: "
                + "\(Words.list(old.map { "\($0.name) at \($0.address)" })).",
            remedy:
                "If the servers have moved here, stop the old machines with the command, and empty their data directories. "
                + "If these servers are clones for a test, stop them instead.",
            command: Words.command("sudo systemctl stop serai", on: old.map { Words.host(of: $0.address) }))
    }
}
