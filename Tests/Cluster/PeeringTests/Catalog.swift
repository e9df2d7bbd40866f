import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// The state of an exporting cluster.
struct Catalog {
    var registry = Registry()

    init() {
        var command = LogCommand()
        command.setFeatureLevel.level = Registry.linksLevel
        self.apply(command)
    }

    mutating func apply(_ command: LogCommand) {
        var envelope = LogEnvelope()
        (envelope.format, envelope.command) = (1, command)
        _ = try? self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
    }

    mutating func put(_ document: Document) { self.apply(DocumentStore.putting(document)) }

    mutating func entry(_ kind: String, _ name: String, _ fields: String) {
        self.put(
            Document(kind: kind, name: name, body: Array(#"{"Kind":"\#(kind)","Name":"\#(name)",\#(fields)}"#.utf8)))
    }

    /// Another peer gets everything.
    mutating func export(_ names: [String]) {
        let services = (names.map { ($0, "east") } + [("*", "west")]).map {
            #"{"Name":"\#($0)","Consumers":[{"Peer":"\#($1)"}]}"#
        }
        self.entry("exported-services", "default", #""Services":[\#(services.joined(separator: ","))]"#)
    }

    mutating func register(
        _ name: String, on node: String, address: String = "10.0.0.1", kind: String = "", before: String? = nil,
        status: String = "passing", output: String = "hidden", tags: [String] = [], ports: [String: UInt32] = [:],
        proxy: String = ""
    ) {
        var (command, check) = (LogCommand(), LogCheck())
        (command.register.node.name, command.register.node.address) = (node, address)
        (command.register.service.id, command.register.service.name) = (name, name)
        (command.register.service.kind, command.register.service.tags) = (before == nil ? kind : "connect-proxy", tags)
        (command.register.service.port, command.register.service.socketPath) = (80, "hidden")
        for (tag, port) in ports { command.register.service.taggedAddresses[tag, default: .init()].port = port }
        command.register.service.proxyJson = Data(proxy.utf8)
        if let before {
            command.register.service.proxyJson = Data(
                #"{"DestinationServiceName":"\#(before)","Upstreams":[{"DestinationName":"hidden"}]}"#.utf8)
        }
        (check.node, check.id, check.name, check.serviceID) = (node, "hidden-" + name, "hidden", name)
        (check.status, check.output, check.notes) = (status, output, "hidden")
        command.register.checks = [check]
        self.apply(command)
    }

    mutating func deregister(_ name: String, on node: String) {
        var command = LogCommand()
        (command.deregister.node, command.deregister.serviceID) = (node, name)
        self.apply(command)
    }
}
