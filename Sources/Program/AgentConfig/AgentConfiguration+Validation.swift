import APIModel
import ClusterAPI
import DNSServer
import Fairness
import HTTPAPI
import MeshPolicy
import Raft
import Replica
import Units

extension AgentConfiguration {
    /// All invalid settings, each with its key.
    var complaints: [AgentConfigurationError] {
        var found: [AgentConfigurationError] = []
        func no(_ key: String, _ why: String) { found.append(self.no(key, why)) }
        if self.dataDirectory.isEmpty, !self.development {
            no("data_dir", "must be set (-data-dir DIR); only serai agent -dev, for tests, needs none")
        }
        for key in ConfigurationKeys.all {
            if let why = key.setting?.complaint(self) { no(key.path, why) }
        }
        // The rest checks keys against each other.
        self.checkIdentity(no)
        self.checkAddresses(no)
        self.checkPorts(no)
        self.checkSecrets(no)
        self.checkTiming(no)
        return found
    }

    /// Takes a key, and what is wrong with it.
    private typealias Complain = (String, String) -> Void

    private func no(_ key: String, _ why: String) -> AgentConfigurationError {
        .invalid(key: key, why: why, place: nil)
    }

    private func checkIdentity(_ no: Complain) {
        if self.locality?.region.isEmpty == true { no("locality.zone", "needs a region: set locality.region") }
        if self.dns.prefersLocality, self.locality == nil {
            no("dns_config.prefer_locality", "needs the agent's place: set locality.region and locality.zone")
        }
        if self.bootstrapExpect > 0, !self.server { no("bootstrap_expect", "is only for servers: set server") }
        if self.bootstrapExpect > 15 {
            no("bootstrap_expect", "must be at most 15: more servers only make writes slower")
        }
    }

    private func checkAddresses(_ no: Complain) {
        if self.development, !Self.isLoopback(self.bindAddress) {
            no(
                "bind_addr",
                "-dev keeps its RPC port on loopback, not on \(self.bindAddress): use -client for the API, or "
                    + "-server -bootstrap-expect 1 -data-dir DIR for a server that others join")
        }
        Self.check([self.bindAddress], "bind_addr", no)
        Self.check([self.advertiseAddress], "advertise_addr", no)
        if Self.isUnspecified(self.advertiseAddress) {
            no("advertise_addr", "can't be \(self.advertiseAddress): other nodes must be able to connect to it")
        }
        if self.clientAddresses.isEmpty { no("client_addr", "must not be empty") }
        for (key, all) in [
            ("client_addr", self.clientAddresses), ("addresses.http", self.addresses.http),
            ("addresses.https", self.addresses.https), ("addresses.dns", self.addresses.dns),
            ("addresses.grpc", self.addresses.grpc), ("addresses.grpc_tls", self.addresses.grpcTLS),
        ] {
            // Only HTTP and gRPC support Unix sockets.
            let list = key != "client_addr" && key != "addresses.dns" ? all.filter { !$0.hasPrefix("unix://") } : all
            Self.check(list, key, no)
        }
    }

    private func checkPorts(_ no: Complain) {
        let named: [(String, Int?)] = [
            ("ports.http", self.ports.http), ("ports.https", self.ports.https), ("ports.dns", self.ports.dns),
            ("ports.grpc", self.ports.grpc), ("ports.grpc_tls", self.ports.grpcTLS),
            ("ports.server", self.ports.server),
        ]
        for (position, (key, port)) in named.enumerated() {
            for (other, taken) in named[..<position] where port != nil && port == taken {
                no(key, "is \(port ?? 0), the same port as \(other)")
            }
        }
    }

    private func checkSecrets(_ no: Complain) {
        let slots = self.accessTokens
        if !slots.recovery.isEmpty, [slots.standard, slots.agent, slots.dns].contains(slots.recovery) {
            no(
                "acl.tokens.agent_recovery",
                "must differ from the other tokens, because its permissions would hide theirs")
        }
        if self.joinToken != nil, self.joinTokenFile != nil {
            no("join_token", "and join_token_file are both set; remove one")
        }
    }

    /// The servers to join are often specified by flags, so this is checked separately: files without them are valid.
    var joinLack: AgentConfigurationError? {
        if !self.server, !self.development, self.retryJoin.isEmpty {
            let key = self.introduction == nil ? "retry_join" : "auto_config.server_addresses"
            return self.no(key, "a client agent needs at least one server to join")
        }
        if self.server, self.bootstrapExpect == 0, self.retryJoin.isEmpty {
            return self.no(
                "retry_join", "a server without bootstrap_expect joins other servers: set the address of at least one")
        }
        if self.bootstrapExpect > 1, self.retryJoin.isEmpty {
            return self.no(
                "retry_join",
                "with bootstrap_expect \(self.bootstrapExpect), a server needs the addresses of the other servers")
        }
        return nil
    }

    private func checkTiming(_ no: Complain) {
        let raft = self.replica.raft
        // One lost heartbeat must not make a follower start an election.
        if raft.electionTimeoutMin.rawValue / 2 < raft.heartbeatInterval.rawValue {
            no("raft.election_timeout_min", "must be at least twice raft.heartbeat_interval")
        }
        if raft.electionTimeoutMax <= raft.electionTimeoutMin {
            no("raft.election_timeout_max", "must exceed raft.election_timeout_min")
        }
    }

    /// Warnings about settings that work but may have surprising effects.
    var remarks: [String] {
        var remarks: [String] = []
        if self.bootstrapExpect > 1, self.bootstrapExpect.isMultiple(of: 2) {
            remarks.append(
                "bootstrap_expect: \(self.bootstrapExpect) servers tolerate only as many failures as \(self.bootstrapExpect - 1); use an odd number"
            )
        }
        let served: [String] =
            self.clientAddresses + self.addresses.http + self.addresses.https + self.addresses.dns + self.addresses.grpc
            + self.addresses.grpcTLS
        if self.development, let outside = served.first(where: { !Self.isLoopback($0) && !$0.hasPrefix("unix://") }) {
            remarks.append("-dev has no protection: everybody who reaches \(outside) can read and change everything")
        }
        remarks += self.joinRemarks
        if !self.nodeID.isEmpty, self.chosenID == nil {
            remarks.append("node_id has no effect: it must be a UUID, and not one that Serai has given to a node")
        }
        if self.server, self.advertisedReconnectTimeout > .zero {
            remarks.append("advertise_reconnect_timeout has no effect on a server")
        }
        if self.kubernetes.nodeName.isEmpty, !self.kubernetes.namesFile.isEmpty {
            remarks.append("kubernetes.names_file has no effect without kubernetes.node_name")
        }
        if self.kubernetes.nodeName.isEmpty, !self.kubernetes.namesConfigMap.isEmpty {
            remarks.append("kubernetes.names_config_map has no effect without kubernetes.node_name")
        }
        if !self.server, self.http.rates.mode != .disabled {
            remarks.append(
                "limits.request_limits has no effect on a client agent: set it on the servers, or use limits.rpc_rate")
        }
        if self.joinToken != nil { remarks.append("join_token: other users may see the token; use join_token_file") }
        return remarks
    }

    private static func check(_ addresses: [String], _ key: String, _ no: Complain) {
        for address in addresses where !isAddress(address) {
            if address.hasPrefix("unix://") {
                no(key, "\(address): only HTTP and gRPC are served on unix sockets")
            } else {
                no(key, "\"\(address)\" is not an IP address")
            }
        }
    }

    /// True for an IPv4 or IPv6 address in text form.
    static func isAddress(_ text: String) -> Bool { IPAddress(text) != nil }

    /// True for `0.0.0.0` and `::` in any spelling.
    static func isUnspecified(_ text: String) -> Bool { AddressRange.unspecified.contains { $0.contains(text) } }

    static func isLoopback(_ text: String) -> Bool { text == "::1" || (text.hasPrefix("127.") && isAddress(text)) }
}
