import EnvoyProtocol
import FoundationEssentials
import SwiftProtobuf

// By default, Envoy listens with `SO_REUSEPORT`. Two proxies with the same port would then each get half of its connections.
// So listeners turn that off. But Envoy refuses to change it for an open listener, such as one from an older agent. A mark at the
// end of the version says how a listener was opened, because Envoy reports its versions when it connects again.

/// The parts of `MeshName.listener`. Nil for a Unix socket.
struct ListenerName {
    var label: String
    var address: String
    var port: Int

    init?(_ name: String) {
        let parts: [Substring] = name.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count > 2, let port = Int(parts[parts.count - 1]) else { return nil }
        self.label = String(parts[0])
        self.address = parts.dropFirst().dropLast().joined(separator: ":")
        self.port = port
    }

    /// True if Linux lets only one of them have the port.
    fileprivate func overlaps(_ other: ListenerName) -> Bool {
        self.port == other.port
            && (self.address == other.address
                || [self.address, other.address].contains { $0 == "0.0.0.0" || $0 == "::" })
    }
}

private let exclusiveMark: String = "-exclusive"

extension AdsSession {
    /// Notes how the client has opened its listeners, and takes the marks off their versions.
    mutating func readPortMarks(_ request: inout AdsRequest) {
        guard request.type == .listener, !self[.listener].isOpen else { return }
        for (name, version) in request.versions {
            let isMarked: Bool = version.hasSuffix(exclusiveMark)
            self.isExclusive[name] = isMarked
            if isMarked { request.versions[name] = String(version.dropLast(exclusiveMark.count)) }
        }
    }

    /// The names of the listeners that don't share their ports. A gateway shares one with itself if it listens at a single
    /// address and at all. The variant `whole` reports no versions, so it keeps Envoy's default.
    mutating func exclusive(_ sent: [EncodedResource], among wanted: [String: EncodedResource]) -> Set<String> {
        guard self.variant == .incremental else { return [] }
        let listeners: Subscription = self[.listener]
        self.isExclusive = self.isExclusive.filter { listeners.held[$0.key] != nil || listeners.doubts[$0.key] != nil }
        let all: [Int: [ListenerName]] = Dictionary(grouping: wanted.keys.compactMap { ListenerName($0) }, by: \.port)
        for name in sent.map(\.name) where self.isExclusive[name] == nil {
            guard let own = ListenerName(name) else { continue }
            let others: [ListenerName] = (all[own.port] ?? []).filter { $0.address != own.address }
            self.isExclusive[name] = !others.contains { $0.overlaps(own) }
        }
        return Set(sent.map(\.name).filter { self.isExclusive[$0] == true })
    }

    /// Envoy binds a port at once, and listens later. If another proxy listens there in between, Envoy drops the listener that it
    /// has accepted, and only counts that. So all are sent again: Envoy ignores those that it has, and refuses the lost one.
    /// - Returns: false if a refusal explains the count.
    mutating func doubtListeners() -> Bool {
        guard self[.listener].refusals.isEmpty else { return false }
        let names: [String] = self[.listener].held.keys.filter { self.target?[.listener][$0] != nil }
        self.types[ResourceType.listener.rawValue].due.formUnion(names)
        return true
    }

    /// True if the listener moves to another port, which is not open yet. It stays only while it has the filter chains of its
    /// successor, and so obeys the same rules.
    func awaitsSuccessor(_ name: String, among wanted: [String: EncodedResource]) -> Bool {
        guard let own = ListenerName(name), let chains = self.heldChains(of: name)?.current,
            !wanted.keys.contains(where: { $0.hasSuffix(":\(own.port)") })
        else { return false }
        return wanted.values.contains { self[.listener].held[$0.name] == nil && $0.generations?.current == chains }
    }
}

extension EnvoyResource {
    /// Protobuf merges the added bytes into the listener before them. Only messages with required fields fail to encode.
    mutating func makeExclusive() {
        var listener: EnvoyListener = .init()
        listener.enableReusePort = Google_Protobuf_BoolValue(false)
        let addition: Data = (try? listener.serializedBytes()) ?? Data()
        self.resource.value.append(addition)
        self.version += exclusiveMark
    }
}
