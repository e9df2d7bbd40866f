import APIModel
import FoundationEssentials
import JSON
import Registry
import Units

extension ServiceDefinition {
    /// Nil without a sidecar.
    var sidecarID: String? {
        self.sidecar.first.map { $0.id.isEmpty ? self.effectiveID + SidecarDefaults.suffix : $0.id }
    }
}

/// The values that a `SidecarService` block inherits from its service or gets by default (see Consul's documentation,
/// "Deploy sidecar services").
enum SidecarDefaults {
    static let suffix = "-sidecar-proxy"
    static let noPort = LocalAgentError.invalid(
        "Invalid SidecarService: no port provided for sidecar_service and auto-assignment disabled in config")

    /// - Throws: `invalid` if the `Proxy` block is not a JSON object.
    static func fill(
        _ written: ServiceDefinition, id: String, port: UInt32, parent: ServiceDefinition
    ) throws(LocalAgentError) -> ServiceDefinition {
        var sidecar = written
        sidecar.id = id
        sidecar.port = port
        if sidecar.name.isEmpty { sidecar.name = parent.name + self.suffix }
        if sidecar.kind.isEmpty { sidecar.kind = "connect-proxy" }
        if sidecar.address.isEmpty { sidecar.address = parent.address }
        if sidecar.tags.isEmpty { sidecar.tags = parent.tags }
        if sidecar.meta.isEmpty { sidecar.meta = parent.meta }
        if sidecar.token.isEmpty { sidecar.token = parent.token }
        if sidecar.locality == nil { sidecar.locality = parent.locality }
        sidecar.proxyJSON = try self.proxy(written.proxyJSON, parent: parent)
        if sidecar.checks.isEmpty { sidecar.checks = [self.listening(sidecar), self.aliasing(parent, sidecar)] }
        return sidecar
    }

    /// The first of the two checks that Consul gives to a sidecar without checks.
    private static func listening(_ sidecar: ServiceDefinition) -> CheckDefinition {
        var check = CheckDefinition()
        check.id = "service:\(sidecar.id):1"
        check.name = "Connect Sidecar Listening"
        check.tcp = TCPTarget.text(host: sidecar.address.isEmpty ? "127.0.0.1" : sidecar.address, port: sidecar.port)
        check.interval = .seconds(10)
        return check
    }

    /// The second check: the proxy is as healthy as its service.
    private static func aliasing(_ parent: ServiceDefinition, _ sidecar: ServiceDefinition) -> CheckDefinition {
        var check = CheckDefinition()
        check.id = "service:\(sidecar.id):2"
        check.name = "Connect Sidecar Aliasing \(parent.effectiveID)"
        check.aliasService = parent.effectiveID
        return check
    }

    private static func proxy(_ written: [UInt8], parent: ServiceDefinition) throws(LocalAgentError) -> [UInt8] {
        do {
            let block = written.isEmpty ? .object([]) : try JSONValue.parse(written)
            guard case .object = block else { throw JSONError("not an object") }
            let fields = block.fields.merging(self.proxy(before: parent).json.fields) { written, _ in written }
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            return Array(try encoder.encode(fields))
        } catch {
            throw .invalid("Invalid SidecarService: Proxy is not a JSON object")
        }
    }

    private static func proxy(before parent: ServiceDefinition) -> ProxyBlock {
        var proxy = ProxyBlock()
        proxy.destinationServiceName = parent.name
        proxy.destinationServiceID = parent.effectiveID
        proxy.localServiceSocketPath = parent.socketPath
        if parent.socketPath.isEmpty {
            proxy.localServiceAddress = "127.0.0.1"
            proxy.localServicePort = Int(parent.port)
            proxy.localServicePorts = parent.ports.map { .init(name: $0.name, port: Int($0.port)) }
        }
        return proxy
    }
}

enum TCPTarget {
    static func text(host: String, port: UInt32) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}
