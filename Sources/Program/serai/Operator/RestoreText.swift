import MigrationCommands
import RestorePreview
import Terminal

/// Tells people what a restore will change. The worst comes last, where the eye is.
enum RestoreText {
    static func of(_ preview: RestorePreview) -> String {
        var lines = [
            "The backup is from \(preview.time), \(TimeText.span(seconds: preview.ageSeconds)) ago (index \(preview.index))."
        ]
        if let report = preview.imported { lines += ["It is one of Consul."] + ImportText.lines(report) }
        if preview.changesNothing {
            return lines.joined(separator: "\n") + " It has the present state: nothing will be lost."
        }
        let parts: [(String, KeyPath<RestorePreview.Difference, RestorePreview.Names>)] = [
            ("These will be lost:", \.lost), ("These will lose their changes since the backup:", \.reverted),
            ("These will come back:", \.returning),
        ]
        // Everything of an import is new, and its report has the numbers.
        for (title, part) in parts where preview.imported == nil || part != \.returning {
            lines += self.section(title, preview.differences.map { ($0.kind, $0[keyPath: part]) })
        }
        lines += self.section(
            "These are in the backup, but sealed with another cluster key. They will not work:",
            preview.unreadable.map { ($0.kind, $0.secrets) })
        let remarks = self.remarks(preview)
        return (lines + (remarks.isEmpty ? [] : [""]) + remarks).joined(separator: "\n")
    }

    private static func section(_ title: String, _ rows: [(kind: String, names: RestorePreview.Names)]) -> [String] {
        let cells = rows.filter { $0.names.count > 0 }.map { kind, names in
            let shown = names.first.prefix(3).map { Output.harmless($0, atMost: 48) }
            let more = names.count > shown.count ? " and \(names.count - shown.count) more" : ""
            let singular = kind.hasSuffix("ies") ? kind.dropLast(3) + "y" : kind.dropLast()
            return [
                "  \(names.count) \(names.count == 1 ? String(singular) : kind)", shown.joined(separator: ", ") + more,
            ]
        }
        return cells.isEmpty ? [] : ["", title, Output.table(cells)]
    }

    private static func remarks(_ preview: RestorePreview) -> [String] {
        var lines: [String] = []
        let program = Invocation.programName
        if preview.differences.contains(where: { ["nodes", "services"].contains($0.kind) }) {
            lines.append("Running agents register their own nodes and services again within seconds.")
        }
        if preview.differences.contains(where: { $0.kind == "tokens" && $0.lost.count > 0 }) {
            lines.append(
                "Warning: a service whose token is lost stays out of the catalog and the mesh until it has a new one. "
                    + "For a job of Nomad, run: nomad job restart -reschedule JOB")
        }
        if preview.imported == nil,
            preview.differences.contains(where: { $0.kind == "tokens" && $0.returning.count > 0 })
        {
            lines.append("Warning: tokens that were deleted after the backup will work again.")
        }
        switch preview.imported == nil ? preview.meshCA : .kept {
        case .kept: break
        case .replaced:
            lines.append(
                "Warning: the mesh's CA will be replaced by that of the backup. All services get new certificates.")
        case .new:
            lines.append(
                "Warning: the mesh's CA will be lost, and the backup has none that this cluster can use. The cluster makes a "
                    + "new one, and all services get new certificates.")
        }
        if preview.unreadable.contains(where: { $0.kind == "tokens" }) {
            lines.append(
                "Warning: the backup was made with another cluster key, so all tokens will be lost. To keep the backup's tokens, "
                    + "restore into servers that were started with its cluster.key. If the servers have "
                    + "acl.tokens.initial_management, they create that token again.")
        }
        switch preview.ownToken {
        case .unused, .kept: break
        case .weakened:
            lines.append(
                "Warning: your own token will lose the permission acl:write, so it can't restore another backup.")
        case .lost:
            lines.append(
                "Warning: your own token will be lost. You will need one that works in the backup, or a reset of \(program) acl "
                    + "bootstrap.")
        }
        if preview.imported != nil { lines.append(ImportText.secrets) }
        if let origin = preview.otherDatacenter {
            lines.append(
                "Warning: the backup is from another datacenter, \(Output.harmless(origin, atMost: 64)). "
                    + "Check -datacenter and -http-addr.")
        }
        return lines
    }
}
