import APIClient
import JSON
import NIOCore
import Terminal
import Undo
import Units

/// Shows a plan, and sends its writes.
struct UndoRun {
    let plan: UndoPlan
    let client: APIClient
    let isJSON: Bool
    /// It begins the last line.
    var verb: String = "Brought back"

    /// It has no bodies, because those may contain secrets.
    private struct Report: Encodable {
        var Written: Int = 0
        var Unchanged: Int
        var Changes: [UndoPlan.Change]
        var Conflicts: [UndoPlan.Change]
        var Skipped: [UndoPlan.Omission]
        var Warnings: [String]
        var Missing: MissingValues?
        var Since: String?
        var Failed: [UndoPlan.Omission] = []
    }

    /// Exits with 2 if a chosen record is not as wanted afterwards.
    func carryOut(isDry: Bool, asks: Bool) async throws {
        var report = Report(
            Unchanged: self.plan.Unchanged, Changes: self.plan.Writes.flatMap(\.Changes),
            Conflicts: self.plan.Conflicts,
            Skipped: self.plan.Skipped, Warnings: self.plan.Warnings, Missing: self.plan.Missing, Since: self.plan.Since
        )
        for warning in self.plan.Warnings { Output.error("Warning: " + Output.harmless(warning)) }
        if let missing = self.plan.Missing { Output.error("Warning: " + UndoText.advice(missing)) }
        let text: String = UndoText.of(self.plan, listsAll: isDry)
        if isDry {
            return Output.line(self.isJSON ? try JSONText.of(report) : text + "Nothing was written (-dry-run)")
        }
        if !text.isEmpty, asks || !self.isJSON { Output.error(String(text.dropLast())) }
        if asks, !report.Changes.isEmpty, !Question.isAgreed("Write these records? Only \"yes\" goes on: ") {
            throw CommandFailure("Nothing was written. -force writes without confirmation.")
        }
        if self.plan.Since != nil, self.plan.Writes.count > 1 {
            Output.error("\(self.secondRun) finishes this one if it ends early.")
        }
        try await self.write(&report)
        Output.line(
            self.isJSON
                ? try JSONText.of(report)
                : "\(self.verb) \(UndoText.count(report.Written)); \(report.Unchanged) needed no change")
        var lines: [String] = report.Failed.prefix(UndoText.listedMax).map { "Error! " + UndoText.line($0) }
        if !report.Failed.isEmpty {
            lines.append("Not written: \(UndoText.count(report.Failed.count)). \(self.secondRun) goes on with those.")
        }
        if !report.Conflicts.isEmpty {
            lines.append(
                "Left with other content: \(UndoText.count(report.Conflicts.count)). -overwrite replaces that.")
        }
        if !report.Skipped.isEmpty { lines.append("Skipped: \(UndoText.count(report.Skipped.count)).") }
        if report.Missing != nil { lines.append("The undo may be incomplete, because old values are missing.") }
        if !lines.isEmpty { throw CommandFailure(lines.joined(separator: "\n"), code: 2) }
    }

    /// A duration would choose other writes later, at last only those of this run.
    private var secondRun: String {
        "A second run" + (self.plan.Since.map { " with -since \(Output.harmless($0))" } ?? "")
    }

    private func write(_ report: inout Report) async throws {
        defer { Progress.show("") }
        var open: [UndoPlan.Write] = self.plan.Writes
        while !open.isEmpty {
            var refused: [(write: UndoPlan.Write, reason: String)] = []
            for write in open {
                Progress.show("Writing: \(report.Written) of \(report.Changes.count) records")
                if write.Changes.first?.Kind == .config, write.Changes.first?.Name == RecordSelector.wildcardEntry,
                    refused.contains(where: { $0.write.Changes.first?.Name.hasPrefix("service-intentions/") == true })
                {
                    refused.append(
                        (write, "it could allow calls that the other intentions deny, so it waits for those"))
                    continue
                }
                do {
                    if let reason = try await self.send(write) {
                        refused.append((write, reason))
                    } else {
                        report.Written += write.Changes.count
                    }
                } catch {
                    throw CommandFailure(
                        "Error! The writes ended after \(report.Written) of \(report.Changes.count) records: \(error)\n"
                            + "\(self.secondRun) goes on with the rest.")
                }
            }
            // A record may need one that came after it, or its name.
            let isProgress: Bool = refused.count < open.count
            open = []
            for (write, reason) in refused {
                if isProgress, write.Changes.first?.Kind != .key {
                    open.append(write)
                } else {
                    report.Failed += write.Changes.map {
                        UndoPlan.Omission(Kind: $0.Kind, Name: $0.Name, Reason: reason)
                    }
                }
            }
        }
    }

    /// - Returns: the reason of a refusal that concerns only this write.
    private func send(_ write: UndoPlan.Write) async throws -> String? {
        // The token goes with the request, so the plan must not choose another host.
        guard let method = HTTPVerb(rawValue: write.Method), write.Path.hasPrefix("/v1/") else {
            throw CommandFailure("the plan has a request that this version does not know")
        }
        let body: [UInt8] = try Base64.decode(write.Body)
        var reply: AgentReply = try await self.client.send(method, write.Path, body: body)
        for _ in 0..<30 where reply.status == 429 || reply.status == 503 {
            try await Task.sleep(for: .seconds(1))
            reply = try await self.client.send(method, write.Path, body: body)
        }
        if reply.status == 200 && reply.body.starts(with: "false".utf8)
            || reply.status == 409 && write.Path.contains("?if-index=")
        {
            return "it has changed since the comparison"
        }
        // The other writes would fail too.
        if reply.refusal?.isTemporary == true { try reply.demandSuccess() }
        guard reply.status == 409, write.Path == "/v1/txn" else { return reply.refusal?.text }
        let first: JSONValue? = try JSONValue.parse(reply.body).fields["Errors"]?.elements.first
        return "its transaction failed: " + (first?.fields["What"]?.text ?? reply.text)
    }
}
