import APIClient
import AWS
import AgentConfig
import ArgumentParser
import Backups
import Files
import JSON
import Terminal
import Units

/// How commands reach a store of backups without a server.
struct BackupStoreOptions: ParsableArguments {
    @Option(
        name: [.customLong("config-dir"), .customLong("config-file")],
        help: .init("A server's configuration: take the store and its credentials from there.", valueName: "path"))
    var paths: [String] = []
    @Option(name: .customLong("aws-s3-region"), help: .init("The bucket's region (AWS_REGION).", valueName: "name"))
    var region: String?
    @Option(
        name: .customLong("aws-s3-endpoint"),
        help: .init("Another store with the API of S3 (AWS_ENDPOINT_URL).", valueName: "url"))
    var endpoint: String?
    @Flag(name: .customLong("aws-s3-force-path-style"), help: "Put the bucket into the path of requests.")
    var forcesPathStyle = false

    /// The place in the server's files. Nil if none are named.
    private func configured() throws -> BackupPlace? {
        if self.paths.isEmpty { return nil }
        let configuration = AgentConfiguration.examine(paths: self.paths)
        if let place = configuration.backupPlace { return place }
        let why = configuration.problems.first.map { ": \($0)" } ?? " in snapshot_agent"
        throw CommandFailure("Error! \(self.paths.joined(separator: ", ")) names no store of backups\(why)")
    }

    /// Nil if neither the argument nor the flags name one.
    func place(_ argument: String?) throws -> BackupPlace? {
        guard let text = try argument ?? self.configured()?.description else { return nil }
        return text.hasPrefix(S3Location.scheme) ? .s3(try self.location(text)) : .folder(text)
    }

    func location(_ url: String) throws -> S3Location {
        guard var location = S3Location(url: url) else {
            throw CommandFailure("Error! \(url) must begin with s3:// and the name of a bucket")
        }
        if case .s3(let configured)? = try self.configured() { location.reach(like: configured) }
        do throws(AWSError) {
            if let region { try location.set(region: region, from: "-aws-s3-region") }
            if let endpoint { try location.set(endpoint: endpoint, from: "-aws-s3-endpoint") }
        } catch {
            throw CommandFailure("Error! \(error)")
        }
        if self.forcesPathStyle { location.forcesPathStyle = true }
        return location
    }
}

struct SnapshotList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "Lists the scheduled backups",
        discussion: """
            Without an argument, asks the servers about their backups, also why the last one has failed. With a directory, a \
            bucket or -config-dir, reads the store itself and needs no server. The newest backup comes last.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup(title: "S3") var store: BackupStoreOptions
    @Argument(help: "A directory, or s3://BUCKET/PREFIX.") var place: String?

    private struct Row: Encodable {
        var Path: String
        var Time: String
        var Size: Int

        init(_ name: BackupName, bytes: Int, in store: String) {
            self.Path = store + (store.hasSuffix("/") ? "" : "/") + "\(name)"
            self.Time = RFC3339.format(second: name.time)
            self.Size = bytes
        }
    }

    func run() async throws {
        guard let place = try self.store.place(self.place) else { return try await self.askServers() }
        if case .folder(let path) = place, !Folder.exists(path) {
            throw CommandFailure("Error listing backups: there is no directory \(path), or you may not enter it")
        }
        let found: [(name: BackupName, bytes: Int)]
        do { found = try await place.open().backups(of: nil) } catch {
            throw CommandFailure("Error listing backups in \(place): \(error)")
        }
        let rows = found.map { Row($0.name, bytes: $0.bytes, in: "\(place)") }
        if self.api.format == .json { return Output.line(try JSONText.of(rows)) }
        if rows.isEmpty {
            var hint = ""
            if case .s3(let location) = place, location.folder.isEmpty {
                hint = " The default directory is \(place)/consul-snapshot."
            }
            return Output.error("There are no scheduled backups in \(place).\(hint)")
        }
        Self.show(rows)
        if Set(found.map(\.name.series)).count > 1 {
            Output.error(
                "\nThe last part of the names differs: these backups come from several clusters, or from servers that began "
                    + "without data. The newest may be empty. Compare with \(Invocation.programName) snapshot restore -dry-run."
            )
        }
    }

    private static func show(_ rows: [Row]) {
        Output.print(table: [["Time", "Size", "Backup"]] + rows.map { [$0.Time, "\($0.Size)", $0.Path] })
    }

    private func askServers() async throws {
        let program = Invocation.programName
        let answer: AgentReply
        do {
            answer = try await self.api.client().demand(
                .GET, "/v1/operator/backups", query: Listing.query(self.api, []), failing: "Error listing backups")
        } catch let error as APIClientError where error.refusal?.status != 403 {
            throw CommandFailure("\(error)\n\(program) snapshot list DIRECTORY and s3://BUCKET/PREFIX need no server.")
        }
        if self.api.format == .json { return Output.line(answer.text) }
        let status = try answer.decoded(BackupStatus.self)
        if let last = status.last {
            let folders: [BackupStatus.Last] = (status.elsewhere ?? []) + [last]
            let found: [(name: BackupName, row: Row)] = folders.flatMap { folder in
                let store: String = folders.count > 1 ? "\(folder.server):\(folder.store)" : folder.store
                return folder.stored.compactMap { one in
                    BackupName(one.name).map { (name: $0, row: Row($0, bytes: one.bytes, in: store)) }
                }
            }
            Self.show(found.sorted { $0.name < $1.name }.map(\.row))
            let age = TimeText.span(seconds: status.ageSeconds ?? 0)
            Output.line("\nThe last good backup is \(age) old. \(last.server) has made and verified it.")
            if let reason = last.notDeleted {
                Output.line("Old backups could not be deleted: \(Output.harmless(reason))")
            }
        } else if status.schedule != nil || status.failures > 0 {
            Output.line("There is no good backup yet.")
        } else {
            Output.line("No backups are scheduled. \(program) snapshot agent says how to do that.")
        }
        if let failure = status.lastFailure {
            Output.line(
                "Failed attempts since then: \(status.failures), the last on \(failure.server) at \(failure.time): "
                    + "\(failure.store): \(Output.harmless(failure.reason))")
        }
    }
}

/// Consul Enterprise has a program for scheduled backups. Here the servers make them.
struct SnapshotAgent: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "agent", abstract: "Explains how to schedule backups to a directory or S3",
        discussion: Self.advice)
    @Argument(parsing: .allUnrecognized, help: .hidden) var ignored: [String] = []

    private static let advice = """
        The servers make backups themselves, verify them, and keep the last few. Put the block of Consul's snapshot agent \
        into the configuration of each server, and run \(Invocation.programName) reload there:

          snapshot_agent {
            snapshot {
              interval = "1h"
              retain   = 30
            }
            local_storage {
              path = "/var/lib/serai/backups"
            }
          }

        For S3, write this in place of local_storage. Without keys, the environment or the machine's role counts:

            aws_storage {
              s3_bucket = "BUCKET"
              s3_region = "eu-west-1"
              # s3_key_prefix, s3_endpoint, s3_force_path_style,
              # access_key_id, secret_access_key
            }

        \(Invocation.programName) snapshot list shows the backups. The metric serai.backup.age_seconds has the age of the \
        last good one.
        """

    /// A service that runs this in the belief that it makes backups must fail.
    func run() throws { throw CommandFailure("Error! There is no separate snapshot agent.\n\n" + Self.advice) }
}
