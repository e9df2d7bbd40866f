import Certificates
import Files
import Glibc
import HTTPAPI
import ServerDiscovery
import Sockets
import TextFiles
import Units

// A problem does not end the reading of a configuration, so that one run of `validate` can report all.
extension AgentConfiguration {
    /// Takes one step of `made`. An error of the step becomes one of `problems`.
    mutating func attempt(_ step: (inout AgentConfiguration) throws -> Void) {
        do {
            try step(&self)
        } catch {
            self.problems.append(error as? AgentConfigurationError ?? .invalid(key: "", why: "\(error)", place: nil))
        }
    }

    /// A key can seem wrong only because another one has lost its value: the keys that it depends on, by key.
    private static let causes: [String: [String]] = [
        "bootstrap_expect": ["server"], "advertise_addr": ["bind_addr"], "locality.zone": ["locality.region"],
        "retry_join": ["start_join", "server", "bootstrap", "bootstrap_expect"],
        "default_query_time": ["max_query_time"], "ports.sidecar_min_port": ["ports.sidecar_max_port"],
        "raft.election_timeout_min": ["performance.raft_multiplier", "raft.heartbeat_interval"],
        "raft.election_timeout_max": ["performance.raft_multiplier", "raft.election_timeout_min"],
        "verify_incoming": ["", "tls.https.", "tls.defaults."].flatMap { [$0 + "ca_file", $0 + "ca_path"] },
        "tls.grpc.verify_incoming": ["tls.grpc.ca_file", "tls.defaults.ca_file"],
    ]

    /// Puts the problems of the files first, and gives each problem of a key its position. Leaves out the problems that
    /// may only follow from earlier ones.
    mutating func settleProblems(_ reader: ConfigurationReader) {
        var settled = reader.problems
        var failed: Set<String> = []
        for problem in self.problems {
            guard case .invalid(let key, let why, nil) = problem else {
                if !settled.contains(problem) { settled.append(problem) }
                continue
            }
            let follows = ([key] + (Self.causes[key] ?? [])).contains { failed.contains($0) || reader.mayHaveLost($0) }
            // The position where the key was last set. Nil for defaults and flags.
            if !follows { settled.append(.invalid(key: key, why: why, place: reader.origins[key])) }
            failed.insert(key)
        }
        self.problems = settled
    }

    // MARK: what the start needs besides the configuration

    /// The text of the join token, from the configuration or from its file. A missing file matters only if the node has
    /// not joined yet, so it gives nil. This call blocks.
    public func readJoinToken() throws(AgentConfigurationError) -> Secret? {
        if let token = self.joinToken { return token }
        guard let path = self.joinTokenFile else { return nil }
        func failure(_ why: String) -> AgentConfigurationError {
            .invalid(key: "join_token_file \(Secret.shown(path: path))", why: why, place: nil)
        }
        let bytes: [UInt8]
        do { bytes = try OpenFile(reading: path).read(upTo: 4096) } catch {
            if error.isMissing { return nil }
            throw failure(error.reason)
        }
        do throws(PlainTextError) {
            let text = String(decoding: try PlainText.bytes(bytes), as: UTF8.self)
            return Secret(text.split(whereSeparator: \.isWhitespace).first.map(String.init) ?? "")
        } catch {
            throw failure("\(error)")
        }
    }

    /// True for a single server that joins only its own address. This happens when users have one configuration
    /// template for clusters of any size.
    public var joinsOnlyItself: Bool {
        let own = [self.advertiseAddress, self.bindAddress]
        return self.bootstrapExpect == 1 && self.joinItems.isEmpty
            && self.joinAddresses.allSatisfy {
                own.contains($0.host) && ($0.port == self.ports.server || self.joinPorts.isGossip($0.port))
            }
    }

    /// Why a start with these files alone would fail on this machine. These are warnings of `validate`: the agent may get
    /// flags, run as another user, or run on another machine. This call blocks.
    func obstacles(_ reader: ConfigurationReader) -> [String] {
        var found: [String] = []
        let keys = ["server", "bootstrap", "bootstrap_expect", "retry_join", "start_join", "join_token_file"]
        let ofJWT = ["enabled", "server_addresses", "intro_token", "intro_token_file"].map { "auto_config.\($0)" }
        let failed = self.problems.contains {
            if case .invalid(let key, _, _) = $0 { ofJWT.contains(key) } else { false }
        }
        if !failed, !(keys + ofJWT).contains(where: reader.mayHaveLost) {
            if let lack = self.joinLack { found.append("\(lack) (here or by the agent's flags)") }
            if let lack = self.tokenLack { found.append(lack) }
        }
        for (port, settings) in [("ports.https", self.https), ("ports.grpc_tls", self.xdsTLS)] {
            guard let settings else { continue }
            do { _ = try ServerTLS(settings) } catch { found.append("\(port) can't be served: \(error)") }
        }
        do { _ = try self.checkTLS?.credentials() } catch { found.append("enable_agent_tls_for_checks: \(error)") }
        return found
    }

    /// Nil if the node has joined before, needs no token, or has a good one.
    private var tokenLack: String? {
        let proof = self.server ? ClusterSecret.fileName : NodeCredentials.certificateFileName
        if !self.dataDirectory.isEmpty, Glibc.access("\(self.dataDirectory)/\(proof)", F_OK) == 0 { return nil }
        if let introduction {
            do { _ = try introduction.proof(datacenter: self.datacenter) } catch {
                return "this node has nothing to join with yet: \(error)"
            }
            return nil
        }
        let key = self.joinToken == nil ? "join_token_file" : "join_token"
        let text: Secret?
        do { text = try self.readJoinToken() } catch { return "\(error)" }
        if let text {
            do { _ = try JoinToken.parse(secret: text, expecting: self.server ? .server : .agent) } catch {
                return "\(key): this node can't join with its token: \(error)"
            }
            return nil
        }
        if self.server, self.joinsOnlyItself { return nil }
        let way =
            self.joinTokenFile.map { "\(Secret.shown(path: $0)) does not exist" }
            ?? "set it here or by the agent's flags"
        return "\(key): this node has nothing to join with, and needs a join token at its first start: \(way) "
            + "(`serai cluster init` creates the tokens of a new cluster)"
    }
}
