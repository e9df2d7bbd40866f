import EnvoyProtocol
import FoundationEssentials
import HCL
import MeshPolicy
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Units
import Xds

let trustDomain = "11111111-2222-3333-4444-555555555555.consul"

func identity(_ service: String, in datacenter: String = "dc1") -> ServiceIdentity {
    ServiceIdentity(trustDomain: trustDomain, datacenter: datacenter, service: service)
}

func bundle(of peer: String, roots: [String] = []) -> PeerBundle {
    PeerBundle(name: peer, id: "for-\(peer)", peerID: "at-\(peer)", trustDomain: "\(peer).consul", roots: roots)
}

func rules(_ intentions: Intention..., fallback: Intention.Action = .deny) -> DestinationRules {
    DestinationRules(intentions: intentions, fallback: fallback)
}

func allow(_ source: String) -> Intention { Intention(source: source, destination: "web", rule: .action(.allow)) }
func deny(_ source: String) -> Intention { Intention(source: source, destination: "web", rule: .action(.deny)) }

/// The sidecar of `web`, with the upstream `api`.
func sidecar(
    _ protocol: ServiceProtocol, _ rules: DestinationRules = rules(), upstream: ServiceProtocol = .http
) -> ProxySnapshot {
    var registration = ProxyRegistration()
    registration.id = "web-sidecar-proxy"
    registration.service = "web"
    registration.port = 21_000
    registration.localPort = 8080
    var settings = ServiceSettings()
    settings.protocol = `protocol`
    return ProxySnapshot(
        identity: identity("web"), registration: registration, settings: settings, role: .sidecar(rules),
        upstreams: [
            ProxySnapshot.Upstream(
                service: "api", identity: identity("api"), protocol: upstream, settings: UpstreamSettings(),
                bind: .port(address: "127.0.0.1", port: 9191))
        ])
}

let apiCluster = "api.default.dc1.internal.\(trustDomain)"

extension ResourceSet {
    func read<Content: Message>(_ type: ResourceType, _ name: String, as content: Content.Type) throws -> Content {
        let resource = try #require(self[type][name], "no \(name) in \(self[type].keys.sorted())")
        return try Content(serializedBytes: resource.message.resource.value)
    }

    /// The network filters of a listener that has only one filter chain.
    func filters(_ listener: String) throws -> [EnvoyFilter] {
        let chains = try self.read(.listener, listener, as: EnvoyListener.self).filterChains
        #expect(chains.count == 1)
        return try #require(chains.first).filters
    }

    func requests(_ listener: String) throws -> EnvoyHttpConnectionManager {
        let filter = try #require(try self.filters(listener).last)
        return try EnvoyHttpConnectionManager(serializedBytes: filter.typedConfig.value)
    }
}

extension Registry {
    /// Applies the commands of the log, like the real registry.
    init(entries: [String]) throws {
        self.init()
        for text in entries { try self.carryOut(LogCommand(writing: text)) }
    }

    @discardableResult
    mutating func carryOut(_ command: LogCommand) throws -> [Touch] {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command = command
        let applied = try self.apply(envelope, at: self.appliedIndex.next, term: Term(1))
        if case .failure(let failure) = applied.result.kind { Issue.record("refused: \(failure.text)") }
        return applied.touched
    }
}

extension LogCommand {
    /// Stores a config entry in the same form as the HTTP API does.
    init(writing text: String) throws {
        let entry = try ConfigEntry(reading: HCLDocument.parse(Array(text.utf8), syntax: .json, file: "entry"))
        self.init()
        self.documentPut.kind = entry.kind.rawValue
        self.documentPut.name = entry.documentName
        self.documentPut.body = .init(entry.body)
    }
}

extension ResourceSet {
    /// The rules that a filter gets as a resource of their own.
    func connectionRules(_ filter: EnvoyFilter) throws -> EnvoyNetworkRBAC {
        let settings = try self.read(.filter, filter.name, as: EnvoyTypedExtensionConfig.self).typedConfig
        #expect(filter.configDiscovery.typeUrls == [settings.typeURL])
        return try EnvoyNetworkRBAC(serializedBytes: settings.value)
    }
}
