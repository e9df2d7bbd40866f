import HTTPAPI
import JSON
import MeshPolicy
import Units

// Names contain the partition, as in versions of Consul since 1.11.

extension DiscoveryChain {
    fileprivate func shownID(_ id: String) -> String {
        guard let target = self.targets[id] else { return id }
        let instances = "\(target.service).default.default.\(target.datacenter)"
        return target.subset.isEmpty ? instances : "\(target.subset).\(instances)"
    }

    fileprivate func shownName(_ node: NodeName) -> (type: String, name: String) {
        switch node {
        case .router(let service): ("router", "\(service).default.default")
        case .splitter(let service): ("splitter", "\(service).default.default")
        case .resolver(let id): ("resolver", self.shownID(id))
        }
    }

    fileprivate func key(_ node: NodeName) -> String {
        let (type, name) = self.shownName(node)
        return "\(type):\(name)"
    }
}

extension JSONWriter {
    mutating func chain(_ chain: DiscoveryChain) {
        let nodes = chain.nodes.map { (chain.key($0.key), $0.key, $0.value) }.sorted { $0.0 < $1.0 }
        let targets = chain.targets.values.map { (chain.shownID($0.id), $0) }.sorted { $0.0 < $1.0 }
        self.object { writer in
            writer.field("ServiceName", chain.service)
            writer.place(in: chain.datacenter)
            writer.optionalField("CustomizationHash", chain.customizationHash)
            writer.optionalFlag("Default", chain.isDefault)
            writer.field("Protocol", chain.protocolText)
            writer.field("StartNode", chain.key(chain.start))
            writer.key("Nodes")
            writer.object { writer in
                for (key, name, node) in nodes {
                    writer.key(text: key)
                    writer.node(name, node, in: chain)
                }
            }
            writer.key("Targets")
            writer.object { writer in
                for (id, target) in targets {
                    writer.key(text: id)
                    writer.target(id, target)
                }
            }
        }
    }

    private mutating func place(in datacenter: String) {
        self.field("Namespace", "default")
        self.field("Partition", "default")
        self.field("Datacenter", datacenter)
    }

    private mutating func optionalFlag(_ name: StaticString, _ flag: Bool) {
        if !flag { return }
        self.key(name)
        self.bool(true)
    }

    private mutating func definition(_ name: StaticString, _ definition: Definition?) {
        guard let definition else { return }
        self.key(name)
        self.raw(json: Array(definition.json.utf8))
    }

    // MARK: - Nodes

    private mutating func node(
        _ name: DiscoveryChain.NodeName, _ node: DiscoveryChain.Node, in chain: DiscoveryChain
    ) {
        let shown = chain.shownName(name)
        self.object { writer in
            writer.field("Type", shown.type)
            writer.field("Name", shown.name)
            switch node {
            case .router(let routes):
                writer.key("Routes")
                writer.array(routes) { $0.route($1, of: chain) }
            case .splitter(let splits):
                writer.key("Splits")
                writer.array(splits) { $0.split($1, of: chain) }
                writer.definition("LoadBalancer", chain.hashing(among: splits))
            case .resolver(let resolver):
                writer.key("Resolver")
                writer.resolver(resolver, of: chain)
                writer.definition("LoadBalancer", resolver.loadBalancerDefinition)
            }
        }
    }

    private mutating func route(_ route: DiscoveryChain.Route, of chain: DiscoveryChain) {
        self.object { writer in
            if let definition = route.definition {
                writer.definition("Definition", definition)
            } else {
                writer.key("Definition")
                writer.lastRoute(of: chain.service)
            }
            writer.field("NextNode", chain.key(route.next))
        }
    }

    private mutating func lastRoute(of service: String) {
        self.object { writer in
            writer.key("Match")
            writer.object { writer in
                writer.key("HTTP")
                writer.object { $0.field("PathPrefix", "/") }
            }
            writer.key("Destination")
            writer.object { writer in
                writer.field("Service", service)
                writer.field("Namespace", "default")
                writer.field("Partition", "default")
            }
        }
    }

    private mutating func split(_ split: DiscoveryChain.Split, of chain: DiscoveryChain) {
        self.object { writer in
            writer.definition("Definition", split.definition)
            if split.weight != 0 {
                writer.key("Weight")
                writer.number(Double(split.weight) / 100)
            }
            writer.field("NextNode", chain.key(split.next))
        }
    }

    private mutating func resolver(_ resolver: DiscoveryChain.Resolver, of chain: DiscoveryChain) {
        self.object { writer in
            writer.optionalFlag("Default", resolver.isDefault)
            writer.field("ConnectTimeout", GoDuration.format(resolver.connectTimeout))
            if let timeout = resolver.requestTimeout {
                writer.field("RequestTimeout", GoDuration.format(timeout))
            }
            writer.field("Target", chain.shownID(resolver.target))
            if resolver.failover.isEmpty { return }
            writer.key("Failover")
            writer.object { writer in
                writer.key("Targets")
                writer.array(resolver.failover) { $0.string(chain.shownID($1)) }
            }
        }
    }

    // MARK: - Targets

    private mutating func target(_ id: String, _ target: DiscoveryChain.Target) {
        self.object { writer in
            writer.field("ID", id)
            writer.field("Service", target.service)
            writer.optionalField("ServiceSubset", target.subset)
            writer.place(in: target.datacenter)
            writer.key("MeshGateway")
            writer.object { $0.optionalField("Mode", target.meshGatewayMode) }
            writer.key("Subset")
            writer.object { writer in
                writer.optionalField("Filter", target.filter)
                writer.optionalFlag("OnlyPassing", target.takesOnlyPassing)
            }
            writer.field("ConnectTimeout", GoDuration.format(target.connectTimeout))
            writer.optionalFlag("External", target.isExternal)
            writer.field("SNI", target.serverName)
            writer.field("Name", target.name)
        }
    }
}
