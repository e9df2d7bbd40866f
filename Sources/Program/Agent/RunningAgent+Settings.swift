import AccessPolicy
import AgentConfig
import AgentLink
import Certificates
import ClusterAPI
import DNSCodec
import DNSServer
import Glibc
import HTTPAPI
import HealthChecks
import LocalAgent
import Logging
import MeshPolicy
import Registry
import Replica
import Server
import Sockets
import Storage
import Transport
import Units

// Completes the settings of each module with the values that several modules share.
extension RunningAgent {
    /// The text of the join token, from the configuration or from its file. A missing file matters only if the node has
    /// not joined yet, and the modules below check that.
    static func joinToken(_ configuration: AgentConfiguration) throws(AgentFailure) -> Secret? {
        do { return try configuration.readJoinToken() } catch { throw AgentFailure("\(error)") }
    }

    static func serverSettings(
        _ configuration: AgentConfiguration, _ token: Secret?, _ fatal: @escaping @Sendable (String) -> Void,
        restart: @escaping @Sendable () -> Void
    ) -> ServerSettings {
        var settings = ServerSettings(
            dataDirectory: configuration.dataDirectory, nodeName: configuration.nodeName,
            advertiseAddress: configuration.advertiseAddress, fatal: fatal)
        settings.datacenter = configuration.datacenter
        settings.isDrill = configuration.isDrill
        settings.restart = restart
        settings.bindAddress = configuration.bindAddress
        settings.serverPort = configuration.ports.server
        settings.httpPort = configuration.ports.http ?? 0
        settings.dnsPort = configuration.ports.dns ?? 0
        settings.servedNames = self.servedNames(configuration)
        settings.reservedNames = configuration.extraNames
        settings.domains = configuration.domains
        settings.expect = configuration.bootstrapExpect
        settings.hasAccessControl = configuration.access.isEnabled
        settings.minimumDeregisterAfter = configuration.local.minimumDeregisterAfter
        settings.hasCoordinates = configuration.hasCoordinates
        settings.join = configuration.joinsOnlyItself ? [] : self.addresses(configuration)
        settings.search = self.joinSearch(configuration)
        settings.joinTime = configuration.joinTime
        settings.joinToken = token
        settings.joinTokenFile = configuration.joinTokenFile
        settings.journalRetention = configuration.journalRetention
        settings.journalBudget = configuration.journalBudget
        settings.replica = configuration.replica
        settings.replica.datacenter = configuration.datacenter
        settings.autopilot = configuration.autopilot
        settings.transport.handshakeTimeout = configuration.rpcHandshakeTimeout
        // Checkpoints delay a disk for some milliseconds. The offset makes it unlikely that a quorum does them at the
        // same time.
        settings.storage.checkpointPagesOffset = Int(self.seed(configuration.nodeName) % 601) - 300
        return settings
    }

    /// The names for this node's certificate: where other nodes reach it, where HTTPS listens, and what the
    /// configuration adds.
    static func servedNames(_ configuration: AgentConfiguration) -> ServedNames {
        let tagged = configuration.taggedAddresses.sorted { $0.key < $1.key }.map(\.value)
        let all = [configuration.advertiseAddress] + configuration.httpsAddresses + tagged
        var addresses: [IPAddress] = []
        for case let address? in all.map({ IPAddress($0) })
        where !address.bytes.allSatisfy({ $0 == 0 }) && !addresses.contains(address) {
            addresses.append(address)
        }
        var names = configuration.extraNames
        names.addresses = addresses.prefix(16) + names.addresses.filter { !addresses.prefix(16).contains($0) }
        return names
    }

    /// FNV-1a hash of the node's name: the same at each start, but different for each node.
    private static func seed(_ name: String) -> UInt64 {
        name.utf8.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x0000_0100_0000_01B3 }
    }

    static func linkSettings(
        _ configuration: AgentConfiguration, _ token: Secret?, _ fatal: @escaping @Sendable (String) -> Void,
        _ logger: Logger
    ) -> AgentLinkSettings {
        var settings = AgentLinkSettings(
            dataDirectory: configuration.dataDirectory, nodeName: configuration.nodeName,
            advertiseAddress: configuration.advertiseAddress, join: self.addresses(configuration), fatal: fatal)
        settings.search = self.joinSearch(configuration)
        settings.datacenter = configuration.datacenter
        settings.serverPort = configuration.ports.server
        settings.httpPort = configuration.ports.http ?? 0
        settings.dnsPort = configuration.ports.dns ?? 0
        settings.servedNames = self.servedNames(configuration)
        settings.isDrill = configuration.isDrill
        settings.introduction = AgentJoining.introduction(configuration, logger)
        settings.trustedCluster = { [files = configuration.introduction] in files?.clusterID }
        if token != nil, settings.introduction != nil {
            logger.warning("the join token has no effect, because auto_config.enabled is set")
        }
        settings.joinToken = settings.introduction == nil ? token : nil
        if settings.introduction == nil { settings.readJoinToken = { try configuration.readJoinToken() } }
        settings.joinTokenFile = configuration.joinTokenFile
        settings.hasCoordinates = configuration.hasCoordinates
        settings.joinTime = configuration.joinTime
        return settings
    }

    /// Reads files. This call blocks.
    static func probeCredentials(_ configuration: AgentConfiguration) throws(AgentFailure) -> ProbeCredentials? {
        do throws(ServerTLSError) {
            return try configuration.checkTLS?.credentials()
        } catch {
            throw AgentFailure("enable_agent_tls_for_checks: \(error)")
        }
    }

    static func localSettings(
        _ configuration: AgentConfiguration, _ identity: LocalIdentity, _ credentials: ProbeCredentials?
    ) -> LocalAgentSettings {
        let address = identity.advertiseAddress
        let family = address.contains(":") ? "ipv6" : "ipv4"
        let wan: String = configuration.wanAddresses["wan"] ?? address
        let advertised: [String: String] = [
            "lan": address, "lan_\(family)": address, "wan": wan, wan.contains(":") ? "wan_ipv6" : "wan_ipv4": wan,
        ]
        var settings = configuration.local
        let firstPort: Int = configuration.ports.exposeMin
        settings.exposedPorts = firstPort..<max(firstPort, configuration.ports.exposeMax + 1)
        settings.nodeName = identity.nodeName
        settings.nodeUUID = identity.nodeUUID
        settings.datacenter = identity.datacenter
        settings.address = address
        settings.taggedAddresses = configuration.taggedAddresses.merging(advertised) { $1 }.merging(
            configuration.wanAddresses
        ) { $1 }
        settings.nodeMeta = self.nodeMeta(configuration)
        settings.seed = .random(in: .min ... .max)
        settings.wallClock = { SystemClock.wallTime() }
        settings.locality = configuration.locality
        settings.probeCredentials = credentials
        if let engine = getenv("DOCKER_HOST"), engine[0] != 0 { settings.dockerEngine = String(cString: engine) }
        return settings
    }

    /// Adds the keys that Consul sets itself, and our own.
    static func nodeMeta(_ configuration: AgentConfiguration) -> [String: String] {
        var meta = configuration.nodeMeta
        meta["consul-network-segment"] = ""
        meta["consul-version"] = SeraiVersion.ofConsul
        meta[SeraiVersion.metaKey] = SeraiVersion.number
        meta[Node.chosenIDKey] = configuration.chosenID
        if !configuration.server, configuration.advertisedReconnectTimeout > .zero {
            meta[SilentAgents.metaKey] = GoDuration.format(configuration.advertisedReconnectTimeout)
        }
        return meta
    }

    static func httpSettings(_ configuration: AgentConfiguration) -> HTTPAPISettings {
        var settings = configuration.http
        if settings.translatesAddresses { settings.responseHeaders.append(("X-Consul-Translate-Addresses", "true")) }
        settings.hasCoordinates = configuration.hasCoordinates
        settings.listsKeysByRight = configuration.access.listsKeysByRight
        settings.refusesExposedTokens = configuration.access.requiresHTTPS
        settings.downPolicy = configuration.access.downPolicy.rawValue
        settings.defaultPolicy = configuration.access.isEnabled ? configuration.access.defaultPolicy.rawValue : "allow"
        settings.domain = configuration.domain
        settings.webUI = configuration.webUI
        settings.metrics = configuration.metricsProxy.map { MetricsSource($0) }
        settings.isPretty = configuration.development
        settings.bootstrapReset = .file(in: configuration.dataDirectory)
        let writers = configuration.allowWriteFrom.compactMap { AddressRange($0) }
        if !writers.isEmpty { settings.mayWrite = { address in writers.contains { $0.contains(address) } } }
        return settings
    }

    static func dnsSettings(_ configuration: AgentConfiguration) throws(DNSCodecError) -> DNSSettings {
        var settings = configuration.dns
        settings.translatesAddresses = configuration.http.translatesAddresses
        settings.locality = configuration.locality
        try settings.setNames(
            datacenter: configuration.datacenter, domain: "\(configuration.domain).",
            alternativeDomain: configuration.alternativeDomain.isEmpty ? "" : "\(configuration.alternativeDomain).")
        return settings
    }
}
