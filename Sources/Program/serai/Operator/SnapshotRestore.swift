import APIAnswers
import APIClient
import AWS
import ArgumentParser
import Files
import NIOCore
import Registry
import RestorePreview
import Synchronization
import Terminal
import Undo
import Units
import WebClient

struct SnapshotRestore: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restores the cluster's state from a snapshot",
        discussion: """
            First reports what will be lost, on standard error. Run interactively, it then asks for confirmation; in a \
            script it restores. -dry-run only compares. Consul snapshots are accepted, too.

            -only brings back chosen records, and leaves all else as it is: serai snapshot restore -only key:shop/ FILE
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("dry-run"), help: "Say what would be lost, and change nothing.") var isDryRun = false
    @Flag(name: .customLong("force"), help: "Don't ask for confirmation.") var isForced = false
    @Flag(name: .customLong("consul-is-lost"), help: "End a migration whose Consul is permanently unreachable.")
    var endsMigration: Bool = false
    @Option(
        name: .customLong("only"),
        help:
            "Records to bring back, as KIND:NAME; repeatable. Kinds: key, config, intention, policy, role, binding-rule, query. A final / or * chooses a prefix."
    )
    var selectors: [String] = []
    @Flag(name: .customLong("overwrite"), help: "With -only, also replace records that have other content now.")
    var overwrites: Bool = false
    @OptionGroup(title: "S3") var store: BackupStoreOptions
    @Argument(help: "The file to read, or s3://BUCKET/PREFIX/NAME; - is standard input.") var files: [String] = []

    private static let failing = "Error restoring snapshot"

    private struct Document: Encodable {
        var Result: String
        var Restored: Bool
        var Preview: RestorePreview?
        /// `SERVER:PATH` of a backup of the state from before.
        var FormerState: String?
    }

    func run() async throws {
        // Without -only, this would replace everything.
        if self.overwrites, self.selectors.isEmpty { throw CommandFailure("Error! -overwrite needs -only") }
        if self.endsMigration, !self.selectors.isEmpty {
            throw CommandFailure("Error! -consul-is-lost needs a whole restore: leave -only out")
        }
        do throws(RecordSelector.Invalid) {
            for text in self.selectors { _ = try RecordSelector(text) }
        } catch {
            throw CommandFailure("Error! -only: \(error.text)")
        }
        let backup = try await self.read(try SnapshotFile.one(self.files))
        let client = try self.api.client()
        if !self.selectors.isEmpty {
            let run = UndoRun(
                plan: try await self.plan(backup, client), client: client, isJSON: self.api.format == .json)
            return try await run.carryOut(isDry: self.isDryRun, asks: Question.isTyped && !self.isForced)
        }
        let preview = try await self.preview(backup, client)
        if self.isDryRun {
            if self.api.format == .pretty, let preview { Output.line(RestoreText.of(preview) + "\n") }
            return try self.show(
                Document(Result: "Nothing was restored (-dry-run)", Restored: false, Preview: preview))
        }
        let isTyped: Bool = Question.isTyped
        if let preview, !preview.changesNothing || preview.imported != nil || isTyped {
            Output.error(RestoreText.of(preview) + "\n")
        }
        if preview?.changesNothing != true, !self.isForced, isTyped,
            !Question.isAgreed("Restore this backup? Only \"yes\" goes on: ")
        {
            throw CommandFailure("Nothing was restored. -force restores without confirmation.")
        }
        Progress.note("Restoring \(backup.size / 1024) KiB")
        let answer = try await self.send(backup, .PUT, "/v1/snapshot", client, then: "The servers replicate the backup")
        let former: String? = answer.headers["x-serai-former-state"].map { PercentEncoding.decoded($0) }
        try self.show(Document(Result: "Restored snapshot", Restored: true, Preview: preview, FormerState: former))
        if let former, preview?.changesNothing != true {
            Output.error(
                "The state from before is kept in \(former), until the third restore after this one. To roll back, restore that file."
            )
        }
        // The agent's hints go to standard error, because programs compare standard output.
        if !answer.text.isEmpty { Output.error(answer.text) }
    }

    private func plan(_ backup: BackupInput, _ client: APIClient) async throws -> UndoPlan {
        let query: [String] =
            self.selectors.map { "only=" + PercentEncoding.of($0) } + (self.overwrites ? ["overwrite"] : [])
        let path: String = "/v1/snapshot/plan?" + query.joined(separator: "&")
        return try await self.send(backup, .POST, path, client, then: "The server compares the backup")
            .decoded(UndoPlan.self)
    }

    private func show(_ document: Document) throws {
        Output.line(self.api.format == .json ? try JSONText.of(document) : document.Result)
    }

    /// - Parameter then: what the server does when it has the whole backup.
    private func send(
        _ backup: BackupInput, _ method: HTTPVerb, _ path: String, _ client: APIClient, then: String
    ) async throws -> AgentReply {
        var upload = backup.upload(showing: "Sending")
        let read = upload.read
        let ended = Mutex<ContinuousClock.Instant?>(nil)
        upload.read = { offset in
            let piece = try read(offset)
            if offset + piece.count >= backup.size { ended.withLock { $0 = .now } }
            return piece
        }
        let ticking = Task {
            while (try? await Task.sleep(for: .seconds(1))) != nil {
                guard let seconds = ended.withLock({ $0?.duration(to: .now).components.seconds }) else { continue }
                Progress.show("\(then): \(seconds) s")
            }
        }
        defer {
            ticking.cancel()
            Progress.show("")
        }
        let query: [(String, String?)] = self.endsMigration ? [("consul-is-lost", nil)] : []
        let answer = try await client.respond(method, path, query: query, upload: upload, timeout: .minutes(30))
        try answer.demandSuccess(failing: Self.failing)
        return answer
    }

    private func read(_ path: String) async throws -> BackupInput {
        if path.hasPrefix(S3Location.scheme) { return try await self.download(path).packed() }
        do {
            return try await BackupInput(path: path).packed()
        } catch let error as FileFailure {
            throw CommandFailure("Error opening snapshot file: \(error.text)")
        }
    }

    private func download(_ url: String) async throws -> BackupInput {
        let slash = url.lastIndex(of: "/") ?? url.startIndex
        let name = String(url[slash...].dropFirst())
        let advice = "\(Invocation.programName) snapshot list s3://BUCKET/PREFIX shows the backups"
        guard !name.isEmpty, url[..<slash].hasPrefix(S3Location.scheme) else {
            throw CommandFailure("Error opening snapshot file: \(url) names no backup; \(advice)")
        }
        let location = try self.store.location(String(url[..<slash]))
        do {
            let pieces = try await S3Folder(location).read(name, upTo: Int(Registry.largestRestore))
            return try await BackupInput(copying: "Reading \(name)", pieces)
        } catch {
            let hint: String = (error as? AWSError)?.code == "NoSuchKey" ? "\n\(advice)." : ""
            throw CommandFailure("Error opening snapshot file: \(url): \(error)\(hint)")
        }
    }

    /// False if the token may not ask. Each version of Serai gives its name as the revision.
    /// - Throws: if the agent does not answer, because it may be Consul's.
    private func isConsul(_ client: APIClient) async throws -> Bool {
        let answer: AgentReply = try await client.respond(
            .GET, "/v1/agent/self", query: [], body: nil, timeout: .seconds(30))
        if answer.status >= 500 {
            try answer.demandSuccess(failing: "Error! Nothing was restored, because the agent does not describe itself")
        }
        guard answer.status == 200, let revision = try? answer.decoded(AgentSelf.self).Config.Revision
        else { return false }
        return revision != "serai"
    }

    /// The comparison has a route of its own: Consul would pass over a parameter of the restore, and restore.
    /// - Returns: nil after a warning, if the restore may work without a comparison.
    private func preview(_ backup: BackupInput, _ client: APIClient) async throws -> RestorePreview? {
        let path = "/v1/snapshot/preview"
        var reason: String
        do {
            return try await self.send(backup, .POST, path, client, then: "The server compares the backup")
                .decoded(RestorePreview.self)
        } catch let error as APIClientError {
            // The restore would be refused for the same reason.
            if [400, 403].contains(error.refusal?.status) { throw error }
            reason = error.refusal?.text ?? error.description
        }
        if try await self.isConsul(client) {
            // Consul checks only the archive. It stores what is in it, crashes, and does not start again.
            guard (try? await backup.isOfConsul()) == true else {
                throw CommandFailure(
                    "Error! Nothing was restored: the agent is Consul's, and the file is no backup of Consul. It would destroy "
                        + "that cluster. Check -http-addr and CONSUL_HTTP_ADDR")
            }
            reason = "the agent is Consul's"
        }
        let text = "the backup can't be compared with the present state: \(reason)"
        if self.isDryRun { throw CommandFailure("Error! Nothing was restored, and \(text)") }
        Output.error(
            "Warning: \(text)\nAll changes since the backup will be lost, and all tokens if it has another cluster's key."
        )
        return nil
    }
}
