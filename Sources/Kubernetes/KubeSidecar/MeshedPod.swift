import JSON
import KubeMapping
import MeshCommands
import Units

/// The failure of a step of the sidecar.
public struct SidecarFailure: Error, CustomStringConvertible {
    public let description: String

    init(_ text: String) { self.description = text }
}

/// The pod that this process runs in.
public struct MeshedPod: Sendable {
    let plan: SidecarPlan
    let name: String
    let namespace: String
    let uid: String
    let address: String
    /// Only a mesh gateway has one.
    public var entrance: GatewayEntrance?
    /// True if callers can reach the application around the sidecar.
    var isOpen: Bool = false

    public init(environment: [String: String]) throws {
        func value(_ name: String) throws -> String {
            guard let text: String = environment[name], !text.isEmpty else {
                throw SidecarFailure("\(name) is not set. This command runs only in a container that the webhook adds")
            }
            return text
        }
        let text: String = try value(SidecarPlan.variable)
        do throws(JSONError) {
            self.plan = try SidecarPlan(text: text)
        } catch {
            throw SidecarFailure("\(SidecarPlan.variable) can't be read: \(error.text)")
        }
        self.name = try value("POD_NAME")
        self.namespace = try value("POD_NAMESPACE")
        self.uid = try value("POD_UID")
        self.address = try value("POD_IP")
        if IPAddress(self.address) == nil { throw SidecarFailure("POD_IP is no IP address: \(self.address)") }
    }

    var instanceID: String { PodInstance.id(service: self.plan.service, uid: self.uid) }
    var proxyID: String { self.entrance == nil ? self.instanceID + "-sidecar-proxy" : self.instanceID }

    /// The agent's name or address, without port and brackets.
    var agentHost: String {
        let text: String = self.plan.agent
        return String(text.hasPrefix("[") ? text.dropFirst().prefix(while: { $0 != "]" }) : text.prefix { $0 != ":" })
    }

    /// The body for `/v1/agent/service/register`. Checks keep their status when it is sent again.
    public var registration: JSONValue {
        var meta: [String: String] = self.plan.meta.mapValues(self.expanded)
            .merging(PodInstance.meta(namespace: self.namespace, name: self.name, uid: self.uid)) { _, own in own }
        // `serai doctor` reports an instance with this key. An instance may have 64.
        if self.isOpen, meta.count < 64 { meta["open-port"] = String(self.plan.port) }
        // The status must outlast any outage of the API server.
        let check: [String: String] = [
            "CheckID": PodInstance.checkID(of: self.instanceID), "Name": "The pod is ready", "TTL": "87600h",
            "Status": "critical",
        ]
        let tags: [JSONValue] = self.plan.tags.map { JSONValue.string(self.expanded($0)) }
        var fields: [String: JSONValue] = [
            "ID": .string(self.instanceID), "Name": .string(self.plan.service), "Address": .string(self.address),
            "Port": JSONValue(integer: self.plan.port), "Tags": .array(tags), "Meta": JSONValue(texts: meta),
            "Check": JSONValue(texts: check),
        ]
        if let entrance {
            fields.merge(self.gateway(at: entrance)) { $1 }
        } else {
            fields["Connect"] = JSONValue(["SidecarService": self.sidecar])
        }
        return JSONValue(fields)
    }

    private func gateway(at entrance: GatewayEntrance) -> [String: JSONValue] {
        func place(_ host: String, _ port: Int) -> JSONValue {
            JSONValue(["Address": .string(host), "Port": JSONValue(integer: port)])
        }
        // Without a host, the address for peers has that of `wan`.
        let tagged: [String: JSONValue] = [
            "wan": place(entrance.host, entrance.datacenterPort), "peering": place("", entrance.peerPort),
        ]
        let bound = JSONValue(["peering": place(self.address, GatewayEntrance.peerListenerPort)])
        return [
            "Kind": .string("mesh-gateway"), "Port": JSONValue(integer: SidecarPlan.inboundPort),
            "TaggedAddresses": JSONValue(tagged),
            "Proxy": JSONValue(["Config": JSONValue(["envoy_gateway_bind_addresses": bound])]),
        ]
    }

    private func expanded(_ text: String) -> String { text == "$POD_NAME" ? self.name : text }

    /// A pod is ready only while its Envoy runs and has a configuration. So the proxy needs no TCP check, which would come
    /// later than the readiness, and which a NetworkPolicy could block.
    private var sidecar: JSONValue {
        var proxy: [String: JSONValue] = [
            "Mode": .string(self.plan.isTransparent ? "transparent" : "direct"),
            "Upstreams": .array(self.plan.upstreams.map(Self.upstream)),
        ]
        if self.plan.isTransparent {
            proxy["TransparentProxy"] = JSONValue(["OutboundListenerPort": JSONValue(integer: SidecarPlan.outboundPort)]
            )
        }
        let check: [String: String] = [
            "Name": "Connect Sidecar Aliasing \(self.instanceID)", "AliasService": self.instanceID,
        ]
        let fields: [String: JSONValue] = [
            "Port": JSONValue(integer: SidecarPlan.inboundPort), "Proxy": JSONValue(proxy),
            "Check": JSONValue(texts: check),
        ]
        return JSONValue(fields)
    }

    private static func upstream(_ upstream: SidecarPlan.Upstream) -> JSONValue {
        var fields: [String: JSONValue] = [
            "DestinationType": .string(upstream.isPreparedQuery ? "prepared_query" : "service"),
            "DestinationName": .string(upstream.name), "LocalBindPort": JSONValue(integer: upstream.port),
        ]
        if !upstream.datacenter.isEmpty { fields["Datacenter"] = .string(upstream.datacenter) }
        if !upstream.peer.isEmpty { fields["DestinationPeer"] = .string(upstream.peer) }
        return JSONValue(fields)
    }

    /// Nil unless the pod is in transparent mode.
    public var redirection: RedirectionRules? {
        guard self.plan.isTransparent else { return nil }
        let users: [Int] = [SidecarPlan.proxyUID] + self.plan.excludedUIDs
        var rules = RedirectionRules(
            users: users.compactMap { UInt32(exactly: $0) }, outboundPort: SidecarPlan.outboundPort,
            inboundPort: SidecarPlan.inboundPort)
        rules.openInboundPorts = self.plan.excludedInboundPorts + [SidecarPlan.statusPort]
        // Large DNS answers come over TCP.
        rules.openOutboundPorts = self.plan.excludedOutboundPorts + [53]
        rules.openNetworks = self.plan.excludedOutboundCIDRs + [self.address]
        // If Envoy has no listener for IPv6, such connections are refused. They must not go around it.
        rules.redirectsIPv6 = true
        return rules
    }
}
