import Units

// Client agents, versions, and what nodes say about themselves.
extension ClusterFacts {
    /// The leader ends a lease after 15 s. If all servers have told their leases, 5 s of silence are enough.
    private var silentAgents: [String] {
        let leases: Set<String> = Set(self.servers.flatMap { $0.examination?.leases ?? [] })
        // Agents need some seconds to find a server that has just started.
        let isComplete: Bool = self.servers.allSatisfy {
            $0.examination != nil && $0.standing?.uptime ?? 0 >= ServerStatus.memory
        }
        return self.agents.filter { !leases.contains($0.name) && ($0.isFailed || isComplete) }.map(\.name)
    }

    var agentFindings: [Finding] {
        let silent: [String] = self.silentAgents
        guard let first = silent.first, self.leader?.standing?.isDrill != true else { return [] }
        // A lease outlasts the first seconds of silence. After a restore into new servers, it may last for minutes.
        let names: Set<String> = Set(silent)
        let failed: Int = self.agents.count { $0.isFailed && names.contains($0.name) }
        let their: String = silent.count == 1 ? "its" : "their"
        let effect: String =
            if failed == silent.count {
                "so \(their) services count as failed"
            } else if failed == 0 {
                "but \(their) services are not marked as failed yet"
            } else {
                "and the services of \(failed) of them count as failed"
            }
        return [
            Finding(
                "agent-unreachable", .warning, subjects: silent,
                summary:
                    "No server hears from \(silent.count) of \(Words.count(self.agents.count, "client agent")), "
                    + "\(effect): \(Words.list(silent)).",
                remedy: "Start Serai there. If it runs, serai doctor on that machine says why it is cut off. If a "
                    + "machine is gone for good: " + Shell.line("serai force-leave \(first)"),
                command: self.command(Words.start, on: silent))
        ]
    }

    var versionFindings: [Finding] {
        let written: (String) -> String? = { name in self.catalog?.nodes.first { $0.name == name }?.version }
        let silent: Set<String> = Set(self.silentAgents)
        var nodes: [(name: String, version: String)] = self.servers.filter(\.isAlive).compactMap { server in
            (server.standing?.version ?? written(server.name)).map { (server.name, $0) }
        }
        for agent in self.agents where !silent.contains(agent.name) {
            if let version = agent.version { nodes.append((agent.name, version)) }
        }
        func order(_ version: String) -> [Int] {
            version.prefix { $0 != "+" }.split(separator: ".").map { Int($0) ?? 0 } + [version.count]
        }
        let versions: [String] = nodes.map(\.version).unique.sorted { order($0).lexicographicallyPrecedes(order($1)) }
        guard versions.count > 1, let newest = versions.last else { return [] }
        let behind: [String] = nodes.filter { $0.version != newest }.map(\.name)
        let groups: [String] = versions.map { version in
            "\(Words.list(nodes.filter { $0.version == version }.map(\.name), "runs", "run")) \(version)"
        }
        // The leader comes after the other servers, and before the agents.
        let next: String? =
            behind.first { name in name != self.leader?.name && self.servers.contains { $0.name == name } }
            ?? behind.first
        return [
            Finding(
                "mixed-versions", .warning, subjects: behind,
                summary: "Nodes run different versions of Serai: \(Words.examples(groups)).",
                remedy: "Finish the upgrade. Install the new package, and restart one node after another: the servers "
                    + "first, and the leader last of them.",
                command: self.command(Words.restart, on: next.map { [$0] } ?? []))
        ]
    }

    // MARK: - Troubles

    private struct Advice {
        var code: String
        var severity: Finding.Severity = .warning
        /// The names of the nodes follow it.
        var headline: String
        var remedy: String
        /// Runs on the first node.
        var command: String = Words.showLog
    }

    /// One finding for each kind, however many nodes have it.
    var troubleFindings: [Finding] {
        let all: [(node: String, trouble: Trouble)] = self.troubles.sorted { $0.key < $1.key }.flatMap { node, own in
            own.filter { !self.isExplained($0.kind, on: node) && !self.isStrictAgain($0) }.map { (node, $0) }
        }
        return Trouble.Kind.allCases.compactMap { kind in
            let found: [(node: String, trouble: Trouble)] = all.filter { $0.trouble.kind == kind }
            guard let first = found.first, let advice = Self.advice(first.trouble) else { return nil }
            let nodes: [String] = found.map(\.node).unique
            let example: String = nodes.count > 1 ? ". On \(first.node)," : ":"
            let details: [String] = found.filter { $0.node == first.node }.map(\.trouble.detail).unique
            return Finding(
                advice.code, advice.severity, subjects: nodes,
                summary: "\(advice.headline) \(Words.list(nodes))\(example) \(Words.examples(details)).",
                remedy: advice.remedy, command: self.command(advice.command, on: [first.node]))
        }
    }

    /// True if another finding has the cause.
    private func isExplained(_ kind: Trouble.Kind, on node: String) -> Bool {
        let server: Server? = self.servers.first { $0.name == node }
        if kind == .diskFull { return server != nil }
        if kind == .diskLow { return server?.standing?.isFull == true }
        return kind == .syncStuck && (!self.hasLeader || server != nil && server?.standing?.leader == nil)
    }

    /// `ssh` does not take the operator's token along.
    private static func token(_ rights: String, in file: String = "operator.token") -> String {
        "The command reads a token with \(rights) from \(file) there. Without access control, leave out -token-file."
    }

    private static func advice(_ trouble: Trouble) -> Advice? {
        let object: String = trouble.object
        let renewal: String =
            "Nodes renew it by themselves, and their logs say why that fails. After its end, a client agent needs a "
            + "new join token."
        return switch trouble.kind {
        case .diskFull:
            Advice(
                code: "disk-full", severity: .critical,
                headline: "Services can't be registered, because the disk is full on",
                remedy: "Free some space, but delete none of Serai's files.",
                command: Shell.line("sudo df -h \(path: object)"))
        case .diskLow:
            Advice(
                code: "disk-low", headline: "The disk is nearly full on",
                remedy: "Free some space, but delete none of Serai's files.",
                command: Shell.line("sudo df -h \(path: object)"))
        case .certificateExpiring:
            Advice(code: "certificate-expiring", headline: "The node's certificate is not renewed on", remedy: renewal)
        case .certificateEnding:
            Advice(
                code: "certificate-expiring", severity: .critical, headline: "The node's certificate is at its end on",
                remedy: renewal)
        case .leafExpiring:
            Advice(
                code: "leaf-expiring", headline: "Certificates of services are not renewed on",
                remedy: "Calls in the mesh fail when they end. The agent's log says why it gets no new one.")
        case .nameTaken:
            Advice(
                code: "agent-out-of-sync", headline: "A second agent can't register, because it uses the name of",
                remedy: "Give one of the two another node_name, or stop it.",
                command: "sudo grep -r node_name /etc/serai.d")
        case .syncStuck:
            Advice(
                code: "agent-out-of-sync", headline: "Changes don't reach the catalog from",
                remedy: "The agent tries again by itself. Its log says what fails.")
        case .registrationRefused:
            Advice(
                code: "agent-out-of-sync", headline: "The catalog refuses services or checks of",
                remedy: "Mend the definition, and register it again or reload the agent.")
        case .registrationDenied:
            Advice(
                code: "token-refused", headline: "The catalog lacks services, because their tokens are refused, of",
                remedy: "Register them with a token that has service:write for their names. The agent tries again "
                    + "within 30 s. A job of Nomad gets new tokens by nomad job restart -reschedule. "
                    + Self.token("agent:read for that node, and service:read"),
                command: "serai acl status -token-file operator.token")
        case .ownTokenRefused:
            Advice(
                code: "token-refused", headline: "The servers refuse a token in the configuration of",
                remedy:
                    "Put a valid token into the file \(trouble.object).token on that node, and into its configuration. "
                    + Self.token("agent:write for that node"),
                command: Shell.line(
                    "serai acl set-agent-token -token-file operator.token \(object) @\(path: object + ".token")"))
        case .clientTokenRefused:
            Advice(
                code: "token-refused", headline: "A client keeps sending unknown tokens to",
                remedy:
                    "Its token was deleted or has expired, or somebody guesses. Find the program, and give it a valid one.",
                command:
                    Shell.line("sudo ss -tnp dst \(object.contains(":") ? "[\(object)]" : object)")
            )
        case .callerSlowed:
            Advice(
                code: "caller-slowed", headline: "A caller is being slowed on",
                remedy: "Find the program, and let it ask for less. "
                    + Self.token("agent:read for that node, and acl:read"),
                command: "serai top -token-file operator.token")
        case .proxyRefused:
            Advice(
                code: "proxy-unconfigured", headline: "Proxies get no configuration, because they are refused, on",
                remedy:
                    "Start each with the id of a registered proxy, and a token that has service:write for its service. "
                    + Self.token("agent:read for that node, and service:read"),
                command: "serai connect status -token-file operator.token")
        case .proxyIncomplete:
            Advice(
                code: "proxy-unconfigured", headline: "Proxies lack a part of their configuration on",
                remedy: "Mend the config entry or the registration that the text names. "
                    + Self.token("agent:read for that node, and service:read"),
                command: "serai connect status -token-file operator.token")
        case .proxyOutdated:
            Advice(
                code: "proxy-unconfigured", headline: "New intentions have not reached proxies on",
                remedy: "Callers that are denied by now may still get through. Repair or stop these proxies. "
                    + Self.token("agent:read for that node, and service:read"),
                command: "serai connect status -token-file operator.token")
        case .proxyAwaitsRemote:
            Advice(
                code: "proxy-unconfigured", headline: "Proxies wait for another datacenter or a peer on",
                remedy: "Check the name of that datacenter or peer, and the link to it. If both are right, "
                    + "the agent's log says why it gets nothing from there.")
        case .proxyDrains:
            Advice(
                code: "proxy-unconfigured", headline: "A deny ends streams only after Envoy's drain time on",
                remedy:
                    "Start Envoy 1.38 or later with a new bootstrap, and without LimitAS or MemoryDenyWriteExecute. "
                    + Self.token("agent:read for that node, and service:read"),
                command: "serai connect status -token-file operator.token")
        case .proxyAbsent:
            Advice(
                code: "proxy-unconfigured", headline: "Registered proxies don't ask for their configuration on",
                remedy: "Start their Envoys. If they run, their logs say why they don't reach the agent's gRPC port. "
                    + Self.token("service:write for the proxy's service", in: "service.token"),
                command: Shell.line("serai connect envoy -token-file service.token -proxy-id \(value: object)"))
        case .plainConnections:
            Advice(
                code: "plain-connections", headline: "Connections without mutual TLS still arrive on",
                remedy:
                    "No intention applies to them. Give their callers sidecars, and set Expose.Checks for health checks. "
                    + "Then set MutualTLSMode to strict. "
                    + "The callers are among the peers of Envoy that the command lists.",
                command: "sudo ss -tnp state established")
        case .serversWentBack:
            Advice(
                code: "writes-lost", headline: "The servers have lost acknowledged writes, as was seen on",
                remedy: "Find out whether their disks were rolled back, or old machines run in place of newer ones. "
                    + "Repeat the writes that you still need, above all deletions of tokens.")
        case .serverSilent, .unknown: nil
        }
    }
}
