import NIOCore
import WebClient

/// A probe that the sidecar of its service can relay.
public protocol ExposableProbe: Probe {
    /// Nil with TLS, which hides the path from the sidecar.
    var plainTarget: (address: HostPort, path: String)? { get }
    func prober(plan: CheckPlan, group: any EventLoopGroup, sidecar: HostPort) -> any Prober
}

extension HTTPProbe: ExposableProbe {
    public var plainTarget: (address: HostPort, path: String)? {
        guard let url = try? WebURL(self.url), url.scheme == .http, case .host(let host, let port) = url.place else {
            return nil
        }
        let path: String = .init(url.target.prefix { $0 != "?" })
        return (HostPort(host: host, port: port ?? 80), path.isEmpty ? "/" : path)
    }

    public func prober(plan: CheckPlan, group: any EventLoopGroup, sidecar: HostPort) -> any Prober {
        HTTPProber(probe: self, plan: plan, group: group, sidecar: sidecar)
    }
}

extension GRPCProbe: ExposableProbe {
    public var plainTarget: (address: HostPort, path: String)? {
        if self.tls != nil { return nil }
        return (self.address, Self.path)
    }

    public func prober(plan: CheckPlan, group: any EventLoopGroup, sidecar: HostPort) -> any Prober {
        GRPCProber(probe: self, plan: plan, group: group, sidecar: sidecar)
    }
}

extension CheckPlan {
    /// - Parameter sidecar: says before each probe where a sidecar exposes the check, if one does.
    public func through(_ sidecar: @escaping @Sendable () -> HostPort?) -> CheckPlan {
        guard case .probe(let probe) = self.kind, let exposable = probe as? any ExposableProbe,
            exposable.plainTarget != nil
        else { return self }
        var plan: CheckPlan = self
        plan.kind = .probe(SidecarProbe(written: exposable, sidecar: sidecar))
        return plan
    }
}

private struct SidecarProbe: Probe {
    let written: any ExposableProbe
    let sidecar: @Sendable () -> HostPort?

    var mayUseTLS: Bool { self.written.mayUseTLS }

    func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober {
        SidecarProber(target: self, direct: self.written.prober(plan: plan, group: group), plan: plan, group: group)
    }
}

/// Asks the service directly if it does not respond through its sidecar: a firewall may hide the sidecar's port, or the service
/// may not listen where the sidecar calls it. Each attempt has the plan's timeout.
private actor SidecarProber: Prober {
    let target: SidecarProbe
    let direct: any Prober
    let plan: CheckPlan
    let group: any EventLoopGroup
    private var hasRelayed: Bool = false

    init(target: SidecarProbe, direct: any Prober, plan: CheckPlan, group: any EventLoopGroup) {
        self.target = target
        self.direct = direct
        self.plan = plan
        self.group = group
    }

    func probe() async -> ProbeResult {
        guard let sidecar = self.target.sidecar() else { return await self.direct.probe() }
        let prober: any Prober = self.target.written.prober(plan: self.plan, group: self.group, sidecar: sidecar)
        let first: ProbeResult = await prober.probe()
        if first.isRelayed { self.hasRelayed = true }
        if first.isRelayed || Task.isCancelled { return first }
        // If the way has worked and the sidecar still listens, the service is down. Another program may have its port here.
        if self.hasRelayed, let port = TCPProbe(sidecar.text, tls: nil) {
            let result: ProbeResult = await port.prober(plan: self.plan, group: self.group).probe()
            if result.status == .passing { return first }
        }
        var second: ProbeResult = await self.direct.probe()
        second.output += "\nThe service did not respond through its sidecar at \(sidecar.text): \(first.output)"
        return second
    }
}
