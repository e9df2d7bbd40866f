import APIModel
import AgentConfig
import ArgumentParser
import JSON
import LocalAgent
import MeshPolicy
import Terminal
import Units

/// The flags of `connect envoy` that describe a gateway.
public struct GatewayOptions: ParsableArguments {
    @Option(
        name: .customLong("gateway"),
        help: .init("Run a gateway of this kind: api, ingress, mesh or terminating.", valueName: "kind"))
    var kindName = ""
    @Flag(name: .customLong("register"), help: "With -gateway: register the gateway first.") var register = false
    @Option(
        name: .customLong("service"),
        help: .init("With -register: the gateway's name; such as ingress-gateway by default.", valueName: "name"))
    var service = ""
    @Option(
        name: .customLong("address"),
        help: .init(
            """
            Address for /ready of a gateway. With -register, also its address in the catalog. The port is 8443 by default. \
            Templates work: '{{ GetInterfaceIP "eth0" }}:8443'.
            """, valueName: "host:port"))
    var lanText = ""
    @Option(
        name: .customLong("wan-address"),
        help: .init("With -register: the gateway's tagged address wan.", valueName: "host:port"))
    var wanText = ""
    @Option(
        name: .customLong("peering-address"),
        help: .init("With -register: where peers reach a mesh gateway. It needs its own port.", valueName: "host:port"))
    var peeringText: String = ""
    @Option(
        name: .customLong("bind-address"),
        help: .init("With -register: listen here instead of at -address; repeatable.", valueName: "name=ip:port"))
    var bindTexts: [String] = []
    @Option(
        name: .customLong("deregister-after-critical"),
        help: .init(
            "With -register: remove the gateway when its check has failed so long; 6h by default.", valueName: "time"))
    var criticalTime: String?
    @Flag(name: .customLong("mesh-gateway"), help: "The same as -gateway mesh.") var isMesh = false
    @Flag(name: .customLong("expose-servers"), help: "No effect: servers never connect through gateways.")
    var exposesServers = false

    public init() {}

    /// Nil without `-gateway`.
    func kind() throws -> EnvoyAgent.GatewayKind? {
        if self.isMesh, !["", "mesh"].contains(self.kindName) {
            throw CommandFailure("Error! -mesh-gateway can't be used with -gateway \(self.kindName)")
        }
        if self.kindName.isEmpty { return self.isMesh ? .mesh : nil }
        guard let kind = EnvoyAgent.GatewayKind(rawValue: self.kindName + "-gateway") else {
            throw CommandFailure("Gateway must be one of: terminating, mesh, ingress, or api")
        }
        return kind
    }

    /// The flags that were given, and that only `-register` reads.
    var unused: [String] {
        if self.register { return [] }
        return [
            ("-wan-address", !self.wanText.isEmpty), ("-bind-address", !self.bindTexts.isEmpty),
            ("-deregister-after-critical", self.criticalTime != nil), ("-peering-address", !self.peeringText.isEmpty),
        ].filter(\.1).map(\.0)
    }

    public func addresses() throws -> GatewayAddresses {
        var addresses = GatewayAddresses()
        if !self.lanText.isEmpty { addresses.lan = try GatewayAddresses.parse(self.lanText, flag: "address") }
        if !self.wanText.isEmpty { addresses.wan = try GatewayAddresses.parse(self.wanText, flag: "wan-address") }
        for text in self.bindTexts {
            let (name, place) = try Listing.pair(text, flag: "bind-address")
            let address = try GatewayAddresses.parse(place, flag: "bind-address")
            guard IPAddress(address.host) != nil else {
                throw CommandFailure(
                    "invalid value \"\(text)\" for flag -bind-address: write a name and an IP address, such as main=10.0.0.5:8443"
                )
            }
            addresses.bound[name] = address
        }
        if self.peeringText.isEmpty { return addresses }
        guard try self.kind() == .mesh else { throw CommandFailure("Error! -peering-address needs -gateway mesh") }
        let peering: GatewayAddresses.Address = try GatewayAddresses.parse(self.peeringText, flag: "peering-address")
        addresses.peering = peering
        addresses.peeringBind = addresses.bound.removeValue(forKey: PeerEntrance.tag)
        var taken: [Int] = addresses.bound.values.map(\.port)
        taken += [addresses.lan?.port ?? GatewayAddresses.standardPort, addresses.wan?.port ?? 0]
        guard IPAddress(peering.host) != nil, !taken.contains(peering.port),
            !taken.contains(addresses.peeringBind?.port ?? peering.port)
        else {
            throw CommandFailure(
                "invalid value \"\(self.peeringText)\" for flag -peering-address: write an IP address, and a port that no "
                    + "other address of the gateway has, such as 203.0.113.11:8444")
        }
        return addresses
    }

    /// The body of the request that registers the gateway.
    /// - Parameter id: nil to use the gateway's name.
    public func registration(id: String?, _ addresses: GatewayAddresses) throws -> GatewayRegistration {
        guard let kind = try self.kind() else {
            throw CommandFailure("Auto-Registration can only be used for gateways")
        }
        let time = self.criticalTime ?? "6h"
        guard time.isEmpty || GoDuration.parse(time) != nil else {
            throw CommandFailure(
                "invalid value \"\(time)\" for flag -deregister-after-critical: write a duration such as 30m or 6h")
        }
        let name = self.service.isEmpty ? kind.rawValue : self.service
        return GatewayRegistration(kind: kind, name: name, id: id ?? name, addresses: addresses, criticalTime: time)
    }
}

/// Where others reach a gateway, and where it listens.
public struct GatewayAddresses: Sendable {
    public typealias Address = EnvoyBootstrap.Address

    public var lan: Address?
    public var wan: Address?
    /// Where peers reach a mesh gateway, and where it listens for them.
    var peering: Address?
    var peeringBind: Address?
    /// By name. If there are any, the gateway listens only there.
    public var bound: [String: Address] = [:]

    static let standardPort = 8443

    var firstBound: Address? { self.bound.min { $0.key < $1.key }?.value }

    /// Parses `host:port`, `:port` or an IP address, after its templates are evaluated. No host means all addresses.
    public static func parse(_ written: String, flag: String) throws -> Address {
        func invalid(_ reason: String) -> CommandFailure {
            CommandFailure("invalid value \"\(written)\" for flag -\(flag): \(reason)")
        }
        var text = written
        if SocketTemplates.isTemplate(written) {
            do throws(SocketTemplates.Failure) {
                text = try SocketTemplates(interfaces: AgentConfiguration.Machine.current.interfaces).expanded(written)
            } catch {
                throw invalid(error.text)
            }
            if text.isEmpty || text.hasPrefix(":") && IPAddress(text) == nil {
                Output.error("-\(flag): the template \(written) finds no address on this machine")
            }
        }
        let bare = text.filter { $0 != "[" && $0 != "]" }
        if !text.contains("]:"), IPAddress(bare) != nil { return Address(host: bare, port: self.standardPort) }
        let full = text.hasSuffix(":") ? "\(text)\(self.standardPort)" : text
        guard let address = Address(hostAndPort: full) else {
            throw invalid("write an address with or without a port, such as 10.0.0.5:8443")
        }
        return address
    }
}

/// A gateway as `connect envoy -register` registers it.
public struct GatewayRegistration {
    var kind: EnvoyAgent.GatewayKind
    var name: String
    var id: String
    var addresses: GatewayAddresses
    /// "" for never.
    var criticalTime: String

    private typealias Fields = [String: Any]

    private var lan: EnvoyBootstrap.Address {
        self.addresses.lan ?? .init(host: "0.0.0.0", port: GatewayAddresses.standardPort)
    }

    /// - Parameter isLocal: whether a program here can listen at a host.
    public func json(isLocal: (String) -> Bool) throws -> [UInt8] {
        var fields: Fields = [
            "Kind": self.kind.rawValue, "ID": self.id, "Name": self.name, "Port": self.lan.port,
            "Address": self.lan.isEverywhere ? "" : self.lan.host, "Check": self.check,
        ]
        let tagged = ["lan": self.addresses.lan, "wan": self.addresses.wan].compactMapValues { $0 }
            .filter { !$0.value.isEverywhere }
        var announced: [String: Fields] = tagged.mapValues(Self.fields)
        var bound: [String: EnvoyBootstrap.Address] = self.addresses.bound
        var config: Fields = [:]
        if !bound.isEmpty {
            config["envoy_gateway_no_default_bind"] = true
        } else if tagged.count == 2, tagged.values.allSatisfy({ isLocal($0.host) }) {
            config = ["envoy_gateway_no_default_bind": true, "envoy_gateway_bind_tagged_addresses": true]
        }
        if var peering = self.addresses.peering {
            if !peering.isEverywhere, isLocal(peering.host) { bound[PeerEntrance.tag] = peering }
            if let bind = self.addresses.peeringBind { bound[PeerEntrance.tag] = bind }
            if peering.isEverywhere { peering.host = "" }
            announced[PeerEntrance.tag] = Self.fields(peering)
        }
        if !bound.isEmpty { config[PeerEntrance.bindKey] = bound.mapValues(Self.fields) }
        if !announced.isEmpty { fields["TaggedAddresses"] = announced }
        if !config.isEmpty { fields["Proxy"] = [ProxyBlock.name(of: \.config): config] }
        return try JSONText.body(JSONValue(tree: fields))
    }

    private static func fields(_ address: EnvoyBootstrap.Address) -> Fields {
        ["Address": address.host, "Port": address.port]
    }

    /// A mesh or terminating gateway always listens, so the agent connects to it. The others open their ports only when their entries
    /// say so, and often in a network namespace that the agent can't reach.
    private var check: Fields {
        var check: Fields = self.criticalTime.isEmpty ? [:] : ["DeregisterCriticalServiceAfter": self.criticalTime]
        if self.kind.acceptsExternalClients {
            check["Name"] = ConnectionChecks.name
            check["TTL"] = GoDuration.format(ConnectionChecks.lifetime)
        } else {
            check["Name"] = "\(self.kind.rawValue) listening"
            check["TCP"] = (self.addresses.firstBound ?? self.lan).reachable.text
            check["Interval"] = "10s"
        }
        return check
    }
}
