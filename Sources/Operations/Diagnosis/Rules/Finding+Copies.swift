import Units

// Two machines run with the same data directory.
extension Finding {
    /// The finding on the copy itself.
    public static func copy(named name: String, in directory: String, isServer: Bool) -> Finding {
        let log: String = directory + "/raft"
        let steps: [String] = [
            "sudo systemctl stop serai",
            isServer
                ? Shell.line("sudo mv -T --backup=numbered \(path: log) \(path: log + ".copied")")
                : Shell.line("sudo rm -f \(path: directory + "/node-id")"),
            Shell.line("sudo rm -f \(path: directory + "/node.pem") \(path: directory + "/node-key.pem")"),
            Words.start,
        ]
        return Finding(
            "node-copied", .critical, subjects: [name],
            summary:
                "The cluster refuses this node, because another machine runs with the same data directory, or did when this node connected.",
            remedy:
                "If this machine is the real one, as after a move, restart this node once the other has stopped. To run both, give this one a node_name of its own"
                + (isServer ? "" : " and a valid join token") + ", and run the command for a new identity.",
            command: steps.joined(separator: " && "))
    }

    /// The finding on a server that has refused copies. A node chooses its own address, so this command changes nothing there.
    public static func refused(copies: [(name: String, host: String)]) -> Finding? {
        if copies.isEmpty { return nil }
        return Finding(
            "node-copied", .warning, subjects: copies.map(\.name).unique,
            summary:
                "The cluster has refused a copy of a running node: \(Words.list(copies.map { "\($0.name) at \($0.host)" })).",
            remedy:
                "Switch the copy off, or give it an identity of its own. Its log has the command for that. If the node has moved "
                + "there, the refused machine has the newer data: stop the old one, and restart the refused one.",
            command: Words.command(Words.showLog, on: copies.map(\.host)))
    }

    /// The whole finding as one line of a log.
    public var logLine: String { "\(self.summary) \(self.remedy) Command: \(self.command)" }
}
