import Certificates
import Diagnosis
import Files
import LocalAgent
import MeshCA
import NIOPosix
import Protocol

/// Finds what is wrong on this node, be it a server or a client agent. It asks no other node.
public struct SelfCheck: Sendable {
    let folder: String
    private let agent: LocalAgent
    private let proxies: @Sendable () async -> [ProxyStream]
    private let certificates: @Sendable () async -> [CertificateTimes]
    private let others: @Sendable () async -> [Trouble]

    /// - Parameters:
    ///   - folder: the data directory.
    ///   - certificates: those of the node and of its services.
    ///   - others: those that other parts of the node have found.
    public init(
        folder: String, agent: LocalAgent, proxies: @escaping @Sendable () async -> [ProxyStream],
        certificates: @escaping @Sendable () async -> [CertificateTimes],
        others: @escaping @Sendable () async -> [Trouble]
    ) {
        self.others = others
        self.folder = folder
        self.agent = agent
        self.proxies = proxies
        self.certificates = certificates
    }

    func troubles() async -> [Trouble] {
        let state: LocalState = await self.agent.state()
        let folder: String = self.folder
        let disk: Trouble? = try? await NIOThreadPool.singleton.runIfActive { Self.trouble(ofDisk: folder) }
        let certificates: [Trouble] = await self.certificates().compactMap { Self.trouble(of: $0, state) }
        let sync: [Trouble] = await self.agent.syncTroubles()
        let proxies: [Trouble] = Self.troubles(of: await self.proxies(), state)
        let others: [Trouble] = await self.others()
        return ([disk].compactMap { $0 } + certificates + sync + proxies + others).bounded
    }

    private static func trouble(ofDisk folder: String) -> Trouble? {
        guard let disk = DiskSpace(of: folder) else { return nil }
        if disk.lacksInodes { return Trouble(.diskFull, folder, "no inode is left for \(folder)") }
        return Trouble(disk: folder, free: disk.free, of: disk.size)
    }

    /// Nodes renew their certificates after half of the time, and those of services after 70 % at the latest.
    private static func trouble(of certificate: CertificateTimes, _ state: LocalState) -> Trouble? {
        let left: Int64 = certificate.notAfter.rawValue - UnixSeconds.now().rawValue
        let life: Int64 = certificate.notAfter.rawValue - certificate.notBefore.rawValue
        let end: String = left > 0 ? "expires in \(Words.time(milliseconds: UInt64(left) * 1_000))" : "has expired"
        switch certificate.kind {
        case .node where left <= life / 4:
            return Trouble(left <= UnixSeconds.day ? .certificateEnding : .certificateExpiring, "", "it \(end)")
        case .leaf where left <= life / 10 && !state.services(named: certificate.name).isEmpty:
            return Trouble(
                .leafExpiring, certificate.name, "that of \(certificate.name) \(end)", services: [certificate.name])
        case .node, .leaf, .root: return nil
        }
    }

    private static func troubles(of streams: [ProxyStream], _ state: LocalState) -> [Trouble] {
        var troubles: [Trouble] = []
        for stream in streams {
            let (id, service): (String, String) = (stream.proxyID, state.service(stream.proxyID)?.name ?? "")
            let name: String = id.isEmpty ? "a proxy without an id" : id
            troubles += stream.problems.map { problem -> Trouble in
                var kind: Trouble.Kind = stream.isConnected ? .proxyIncomplete : .proxyRefused
                if problem.code == .oldIntentions { kind = .proxyOutdated }
                if problem.code == .awaitsRemote { kind = .proxyAwaitsRemote }
                return Trouble(kind, id, "\(name): \(problem.text)", services: [service, problem.service])
            }
            if stream.drainsAtDeny {
                troubles.append(Trouble(.proxyDrains, id, "\(name) runs no Wasm filter", services: [service]))
            }
            // Envoy's own reason may name any service.
            troubles += stream.resources.filter { !$0.refusals.isEmpty }.map {
                Trouble(.proxyIncomplete, id, "\(name) rejects its \($0.type)", services: [service])
            }
        }
        // The built-in proxy has no stream either. So a sidecar counts only if its own check fails.
        let known: Set<String> = Set(streams.map(\.proxyID))
        for proxy in state.services where !proxy.kind.isEmpty && !known.contains(proxy.id) {
            if state.failsOwnCheck(proxy) {
                troubles.append(
                    Trouble(.proxyAbsent, proxy.id, "no Envoy runs for \(proxy.id)", services: [proxy.name]))
            }
        }
        return troubles
    }
}
