import APIAnswers
import APIClient
import ArgumentParser
import ClusterAPI
import Files
import FoundationEssentials
import Glibc
import NIOCore
import Registry
import SnapshotArchive
import Storage
import Terminal
import Units
import WebClient

struct SnapshotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "snapshot", abstract: "Backs up and restores the whole state of the cluster, also on a schedule",
        subcommands: [
            SnapshotAgent.self, SnapshotInspect.self, SnapshotList.self, SnapshotRestore.self, SnapshotSave.self,
        ])
}

enum SnapshotFile {
    static func one(_ files: [String]) throws -> String {
        if files.count > 1 { throw CommandFailure("Too many arguments (expected 1, got \(files.count))") }
        guard let file = files.first, !file.isEmpty else { throw CommandFailure("Missing FILE argument") }
        return file
    }

    /// True for a gzip archive, which the API returns and Consul's command saves. Our `save` writes the SQLite file
    /// from inside it.
    static func isArchive(_ path: String) -> Bool {
        (try? OpenFile(reading: path).read(upTo: 2)) == [0x1F, 0x8B]
    }

    static func reason(_ error: any Error) -> String {
        if case ClusterError.refused(_, let text) = error { return text }
        return "\(error)"
    }

    /// - Parameter state: the pieces of the SQLite file.
    static func content(_ state: ByteSource) async throws -> Registry {
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("serai-state-" + UUID().uuidString)
            .path
        defer { unlink(path) }
        try await self.write(state, to: path)
        return try self.registry(path)
    }

    static func unpack(_ path: String, to target: String) async throws {
        try await self.write(
            SnapshotPackage.unpacked(try await BackupInput(path: path).pieces(showing: nil)), to: target)
    }

    private static func write(_ state: ByteSource, to target: String) async throws {
        let output = try OpenFile(writing: target, mustBeNew: false)
        do {
            while let piece = try await state() { try output.write(Array(piece.readableBytesView)) }
            try output.synchronize()
        } catch {
            unlink(target)
            throw error
        }
    }

    /// Reads and checks the complete state in a saved snapshot.
    static func registry(_ path: String) throws(StorageError) -> Registry {
        let scratch = FileManager.default.temporaryDirectory.appendingPathComponent(
            "serai-snapshot-" + UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: scratch) }
        return try SnapshotStore(directory: scratch.path).readArchive(path)
    }
}

struct SnapshotSave: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "save", abstract: "Saves a snapshot of the state to a file")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("append-filename"),
        help: .init("Add these to the file name: version,dc,node,status.", valueName: "list"))
    var parts = ""
    @Argument(help: "The file to write; - is standard output.") var files: [String] = []

    func run() async throws {
        var path = try SnapshotFile.one(self.files)
        let client = try self.api.client()
        let isPiped: Bool = path == "-"
        if isPiped { path = try self.pipedFile() }
        defer { if isPiped { unlink(path) } }
        if !self.parts.isEmpty { path = try await self.named(path, client) }
        // A snapshot's headers don't say whether there is a leader. Those of a small read do, and cause the warning.
        if client.stale { _ = try? await client.send(.GET, "/v1/catalog/service/consul") }
        let response = try await client.stream("/v1/snapshot", timeout: .minutes(10), failing: "Error saving snapshot")
        let index = response.headers.first(name: "X-Consul-Index") ?? "unknown"
        try await self.write(response, to: path)
        let report: String =
            self.api.format == .json
            ? try JSONText.of(["File": isPiped ? "-" : path, "Index": index])
            : "Saved and verified snapshot to index \(index)"
        guard isPiped else { return Output.line(report) }
        let file = try OpenFile(reading: path)
        // A reader that goes away may end the process.
        unlink(path)
        while case let piece = try file.read(upTo: 1 << 20), !piece.isEmpty {
            if let code: Int32 = OpenFile.write(piece, to: STDOUT_FILENO) {
                throw CommandFailure(
                    "Error writing the snapshot to standard output: \(String(cString: strerror(code)))")
            }
        }
        Output.error(report)
    }

    /// Standard output gets the snapshot only after it was verified in this file.
    private func pipedFile() throws -> String {
        guard self.parts.isEmpty else { throw CommandFailure("Error! -append-filename needs a file, not -") }
        guard isatty(STDOUT_FILENO) == 0 else {
            throw CommandFailure(
                "Error! A terminal would damage the snapshot. Redirect standard output, and use kubectl exec without -t"
            )
        }
        return FileManager.default.temporaryDirectory.appendingPathComponent("serai-backup-" + UUID().uuidString).path
    }

    /// With `-append-filename=dc,node`, `backup.snap` becomes `backup-dc1-n1.snap`.
    private func named(_ path: String, _ client: APIClient) async throws -> String {
        let config = try await client.demand(.GET, "/v1/agent/self", failing: "Error querying agent")
            .decoded(AgentSelf.self).Config
        var name = URL(fileURLWithPath: path).deletingPathExtension().lastPathComponent
        for part in self.parts.split(separator: ",") {
            switch part {
            case "version": name += "-" + (config.Version ?? "")
            case "dc": name += "-" + (client.datacenter.flatMap { $0.isEmpty ? nil : $0 } ?? config.Datacenter)
            case "node": name += "-" + config.NodeName
            case "status": name += self.api.stale ? "-stale" : "-leader"
            default: throw CommandFailure("Error! -append-filename must be version, dc, node or status, not \(part)")
            }
        }
        let folder = path.contains("/") ? String(path[...(path.lastIndex(of: "/") ?? path.startIndex)]) : ""
        let ending = URL(fileURLWithPath: path).pathExtension
        return folder + name + (ending.isEmpty ? "" : "." + ending)
    }

    /// Writes to a temporary file next to the target first, so that an interrupted transfer leaves no file that looks
    /// like a snapshot.
    private func write(_ response: WebResponse, to path: String) async throws {
        let partial = path + ".unverified"
        let file: OpenFile
        do {
            file = try OpenFile(writing: partial, mustBeNew: false)
        } catch {
            throw CommandFailure("Error writing unverified snapshot file: \(error)")
        }
        var progress = TransferProgress("Saving \(path)")
        do {
            for try await piece in response.body {
                try file.write(Array(piece.readableBytesView))
                progress.add(piece.readableBytes)
            }
            progress.finish()
            try file.synchronize()
        } catch {
            unlink(partial)
            throw CommandFailure("Error writing unverified snapshot file: \(error)")
        }
        let state = path + ".unpacked"
        defer { for name in [partial, state] { unlink(name) } }
        do {
            // During a migration, the backup is Consul's.
            let isConsuls: Bool = try await BackupInput(path: partial).isOfConsul()
            if SnapshotFile.isArchive(partial), !isConsuls {
                try await SnapshotFile.unpack(partial, to: state)
            } else {
                rename(partial, state)
            }
            if !isConsuls { _ = try SnapshotFile.registry(state) }
        } catch {
            throw CommandFailure("Error verifying snapshot file: \(SnapshotFile.reason(error))")
        }
        guard rename(state, path) == 0 else {
            throw CommandFailure("Error renaming snapshot file: \(systemReason())")
        }
    }
}
