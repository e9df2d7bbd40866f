import APIClient
import ClusterAPI
import Registry
import Units

/// Says what is new in the replacement of the cluster's key, and decides whom `-force` leaves behind.
struct RotationReport {
    /// Of the new key.
    private let number: UInt32
    private let force: Bool
    private var step = KeyStatus.Step.none
    /// Since when the present step waits for each node, and since when the node counts as missing.
    private var waits: [String: (began: Instant, missing: Instant?)] = [:]
    private var told: Set<String> = []
    private(set) var skipped: Set<String> = []

    /// A node that restarts is missing for a moment.
    private static let missingTime = Nanoseconds.seconds(3)
    /// Longer than a lease, and than any step of a healthy node.
    private static let stuckTime = Nanoseconds.seconds(30)
    private static let namesMax = 20

    init(number: UInt32, force: Bool) { (self.number, self.force) = (number, force) }

    mutating func news(in status: KeyStatus, at now: Instant) -> [String] {
        var lines: [String] = []
        // Steps may pass between two looks. A new leader may not know of the replacement yet.
        let reached = status.step == .none && status.number >= self.number ? .retiring : status.step
        if reached != self.step {
            let passed =
                Self.steps.firstIndex(of: reached).map { Self.steps[...$0] } ?? (reached == .none ? [] : [reached])
            lines += passed.map(Self.line).filter { self.told.insert($0).inserted }
            (self.step, self.waits) = (reached, [:])
        }
        var late: [KeyStatus.Wait] = []
        let before = exchange(&self.waits, with: [:])
        for wait in status.waiting {
            let began = before[wait.node]?.began ?? now
            let missing = wait.isMissing ? before[wait.node]?.missing ?? now : nil
            self.waits[wait.node] = (began, missing)
            guard now.since(began) >= Self.stuckTime || now.since(missing ?? now) >= Self.missingTime else { continue }
            if self.told.insert("\(wait.node) \(wait.reason)").inserted { late.append(wait) }
        }
        lines += Self.lines(for: late)
        if !late.isEmpty, self.force {
            self.skipped.formUnion(late.map(\.node))
            lines.append("  Going on without \(Self.list(late.map(\.node))).")
        } else if !late.isEmpty {
            lines.append("  To go on without them, press Ctrl-C and run: serai cluster rotate-key -force")
        }
        if late.contains(where: { $0.datacenter != nil }) { lines.append("  " + Self.costOfForce) }
        if !status.problem.isEmpty, self.told.insert(status.problem).inserted {
            lines.append("  The leader can't go on: \(status.problem)")
        }
        return lines
    }

    mutating func news(of error: APIClientError) -> [String] {
        self.told.insert("\(error)").inserted ? ["  No news for now, asking again. \(error)"] : []
    }

    private static let steps: [KeyStatus.Step] = [.sharing, .issuing, .switching, .retiring]

    static func line(for step: KeyStatus.Step) -> String {
        switch step {
        case .none: ""
        case .prepared: "Preparation: nodes trust the new CA beside the old one."
        case .sharing: "Step 1 of 4: servers get the new key, and trust both CAs."
        case .issuing: "Step 2 of 4: client agents get certificates of the new CA."
        case .switching: "Step 3 of 4: servers use the new key, and seal the stored secrets again."
        case .retiring: "Step 4 of 4: nodes stop trusting the old CA."
        }
    }

    static func lines(for waits: [KeyStatus.Wait]) -> [String] {
        let lines = waits.prefix(self.namesMax).map { wait -> String in
            let who: String =
                wait.datacenter.map(self.words) ?? "the \(wait.isServer ? "server" : "agent") \(wait.node)"
            return "  Waiting for \(who), which \(wait.reason.printable)."
        }
        let more = waits.count - lines.count
        return lines + (more > 0 ? ["  Waiting for \(more) more: serai cluster key-status -format=json"] : [])
    }

    static func list(_ names: [String]) -> String {
        let more = names.count > self.namesMax ? " and \(names.count - self.namesMax) more" : ""
        let shown: [String] = names.prefix(self.namesMax).map { name in
            self.datacenter(name).map(self.words) ?? name
        }
        return shown.joined(separator: ", ") + more
    }

    private static func datacenter(_ name: String) -> String? { KeyStatus.Wait(name, isServer: false, "").datacenter }

    private static func words(for place: String) -> String {
        Place.peer(of: place).map { "the peer \($0)" } ?? "the datacenter \(place)"
    }

    static let costOfForce: String =
        "With -force, the link to a datacenter that lacks the new CA fails until you repair it with a new datacenter token. "
        + "A peer needs a new peering token."

    static let prepared = """
        Prepared. Within seconds, ca.pem of each node has both CAs. Give that file to the clients of HTTPS.
        The old key works until you finish the replacement: serai cluster rotate-key
        """

    static func ending(_ number: UInt32, without: [String]) -> String {
        let nodes: [String] = without.filter { self.datacenter($0) == nil }
        let datacenters: [String] = without.filter { self.datacenter($0) != nil }
        let left = """

              - Left behind: \(self.list(nodes)). Give each a new join token, and keep its data directory.
            """
        let links: String = """

              - Left behind: \(self.list(datacenters)). If serai datacenter list shows a failing link, repair it:
                run serai datacenter token in the primary, and serai datacenter join in the secondary. A failing peering needs a new token.
            """
        let go = """

                Programs in Go, such as Nomad, can't connect any more if theirs is from version 0.3.0 or older.
            """
        return """
            The cluster has key \(number). The old CA and all older join tokens are refused.

            Now:
              - Save DATA/cluster.key of a server in a safe place. It opens all backups; the old file opens no new one.
              - Make new join tokens on a server: serai cluster token -role agent -key DATA/cluster.key
              - Give the new ca.pem to clients of HTTPS, and restart Envoys that use grpc_tls. They trust the old CA until then.\
            \(number == 2 ? go : "")\(nodes.isEmpty ? "" : left)\(datacenters.isEmpty ? "" : links)

            Whoever has the old key and an older backup still has the secrets in it:
              - Replace the tokens of access control, and the secrets of auth methods and inline certificates.
              - Give the mesh a new root, with a new PrivateKey in serai connect ca set-config.
            """
    }
}
