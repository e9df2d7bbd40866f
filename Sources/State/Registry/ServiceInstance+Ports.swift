import APIModel
import JSON
import Units

extension ServiceInstance {
    private static let portsKey = ProxyBlock.name(of: \.localServicePorts)
    private static let portNameKey = ProxyBlock.NamedPort.name(of: \.name)

    /// Empty if the service has at most one port, or if its ports have no names.
    public var ports: [ServicePort] { ServicePort.list(self.portsJSON) }

    /// Where connections of the mesh reach one of a service's ports: at its sidecar, or at the port itself if the instance needs none.
    /// Nil if there is no such port.
    /// - Parameter name: in lower case.
    public func meshPort(named name: String) -> UInt32? {
        if self.isMeshNative { return self.ports.first { $0.name.asciiLowercased == name }?.port }
        return self.meshPortNames.contains(name) ? self.port : nil
    }

    /// The names that `meshPort` knows, in lower case.
    public var meshPortNames: [String] {
        if self.isMeshNative { return self.ports.map(\.name.asciiLowercased) }
        guard self.kind == Self.sidecarKind, let proxy = try? JSONValue.parse(self.proxyJSON) else { return [] }
        // This does not use `ProxyBlock(stored:)`, which would read all upstreams too, for each instance in an answer.
        let ports = proxy.fields[Self.portsKey]?.elements ?? []
        return ports.compactMap { $0.fields[Self.portNameKey]?.text?.asciiLowercased }
    }
}
