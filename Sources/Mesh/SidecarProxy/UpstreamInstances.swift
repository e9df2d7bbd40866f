import APIAnswers
import APIModel
import Synchronization
import Units

/// An instance in the mesh: the address where a service's proxy accepts connections.
typealias AgentInstance = InstanceRow<ProxyPorts>

/// A part of a `ProxyBlock`. The whole block would be decoded for each instance at each change.
struct ProxyPorts: Decodable, Sendable {
    var ports: [ProxyBlock.NamedPort]

    init(from decoder: any Decoder) throws {
        self.ports = try ProxyBlock(from: decoder, only: \.localServicePorts).localServicePorts
    }
}

extension AgentInstance {
    var address: ProxyDefinition.Address { .port(host: self.host, self.Service.Port ?? 0) }

    /// The instance as it is reached through this port. Nil if it has no such port. "" is the default port.
    func reaching(port name: String) -> AgentInstance? {
        let isWanted = { (port: ProxyBlock.NamedPort) in port.name.asciiLowercased == name }
        if name.isEmpty || self.Service.Proxy?.ports.contains(where: isWanted) == true { return self }
        guard let port = self.Service.Ports?.first(where: isWanted)?.port else { return nil }
        var reached = self
        reached.Service.Port = port
        return reached
    }
}

/// The healthy instances of one target. Connections use them in turn. If one is unreachable, the next is tried.
final class UpstreamInstances: Sendable {
    private struct State {
        var addresses: [ProxyDefinition.Address] = []
        var next = 0
        var isKnown = false
    }

    private let state = Mutex(State())
    private let takesOnlyPassing: Bool
    /// The largest number of instances that are tried for one connection.
    private static let mostAttempts = 20

    init(takesOnlyPassing: Bool = false) { self.takesOnlyPassing = takesOnlyPassing }

    /// Instances with warnings are used only if no other is healthy.
    func update(_ instances: [AgentInstance]) {
        let healthy = instances.filter { $0.getsCalls(onlyPassing: self.takesOnlyPassing) }
        let passing = healthy.filter { !$0.has("warning") }
        let usable = passing.isEmpty ? healthy : passing
        self.state.withLock { state in
            state.addresses = usable.map(\.address)
            state.isKnown = true
            // Start with a random instance, so that not all proxies use the first one.
            if state.next == 0, !usable.isEmpty { state.next = Int.random(in: 0..<usable.count) }
        }
    }

    /// There are no instances until the agent sends some.
    func stopWaiting() { self.state.withLock { $0.isKnown = true } }

    /// True when the agent has sent the list of instances, even an empty one.
    var isKnown: Bool { self.state.withLock { $0.isKnown } }
    var isEmpty: Bool { self.state.withLock { $0.addresses.isEmpty } }

    /// The instances to try, in order; empty when there are none.
    func candidates() -> [ProxyDefinition.Address] {
        self.state.withLock { state in
            let count = state.addresses.count
            guard count > 0 else { return [] }
            let first = state.next % count
            state.next = (first + 1) % count
            return (0..<min(count, Self.mostAttempts)).map { state.addresses[(first + $0) % count] }
        }
    }
}
