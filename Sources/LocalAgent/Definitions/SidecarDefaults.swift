import JSON
import Registry

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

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
            var fields = block.fields
            func supply(_ name: String, _ value: JSONValue) { if fields[name] == nil { fields[name] = value } }
            supply("DestinationServiceName", .string(parent.name))
            supply("DestinationServiceID", .string(parent.effectiveID))
            if parent.socketPath.isEmpty {
                supply("LocalServiceAddress", .string("127.0.0.1"))
                if parent.port > 0 { supply("LocalServicePort", .number("\(parent.port)")) }
                if !parent.ports.isEmpty { supply("LocalServicePorts", .array(parent.ports.map(\.address))) }
            } else {
                supply("LocalServiceSocketPath", .string(parent.socketPath))
            }
            supply("Mode", .string(""))
            supply("MeshGateway", .object([]))
            supply("Expose", .object([]))
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            return Array(try encoder.encode(fields))
        } catch {
            throw .invalid("Invalid SidecarService: Proxy is not a JSON object")
        }
    }
}

extension ServicePort {
    /// An entry of `LocalServicePorts`, which tells callers and the proxy which ports the service has.
    fileprivate var address: JSONValue {
        .object([.init(name: "Name", value: .string(self.name)), .init(name: "Port", value: .number("\(self.port)"))])
    }
}

enum TCPTarget {
    static func text(host: String, port: UInt32) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}
