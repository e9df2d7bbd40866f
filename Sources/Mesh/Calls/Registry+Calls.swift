import CallRecord
import MeshPolicy
import Registry
import Units

extension Registry {
    var callPages: CallPages {
        CallPages(Dictionary(self.documents(Registry.callsKind).value.map { ($0.name, $0.body) }) { first, _ in first })
    }

    /// Empty if there is none.
    func callsDocument(_ name: String) -> [UInt8] {
        self.document(Registry.callsKind, namedExactly: name).value?.body ?? []
    }

    /// The index of the record's last write. 0 if there is no record.
    var callsHead: UInt64 {
        self.document(Registry.callsKind, namedExactly: CallPages.headName).value?.modifyIndex ?? 0
    }

    /// The proxies and native services that may carry calls which nobody reports. Mesh gateways only pass calls on.
    /// - Parameter reports: by the names of the nodes, in lower case.
    func silentProxies(reports: [String: CallLedger.Node]) -> [CallSummary.Silence] {
        var found: [CallSummary.Silence] = []
        for node in self.allNodes().value {
            let report: CallLedger.Node? = reports[node.name.asciiLowercased]
            for instance in self.services(onNode: node.name) {
                let isProxy: Bool = !instance.kind.isEmpty && instance.kind != ServiceInstance.meshGatewayKind
                guard isProxy || instance.isMeshNative else { continue }
                let reason: CallSummary.Silence.Reason
                switch report?.proxies[instance.id] {
                case true?: continue
                case false?: reason = .unnamed
                case nil where self.isStopped(instance): continue
                case nil: reason = !isProxy ? .native : report == nil ? .agent : .proxy
                }
                found.append(
                    .init(id: instance.id, node: node.name, services: self.services(of: instance), reason: reason))
            }
        }
        return found
    }

    /// True if a live agent finds the port closed.
    private func isStopped(_ instance: ServiceInstance) -> Bool {
        let checks: [HealthCheck] = self.checks(onNode: instance.node).value
        return checks.contains { $0.id == Self.agentCheckID && $0.status == .passing }
            && checks.contains { $0.serviceID == instance.id && $0.type == "tcp" && $0.status == .critical }
    }

    private func services(of instance: ServiceInstance) -> [String] {
        let isTerminating: Bool = instance.kind == ConfigEntry.Kind.terminatingGateway.rawValue
        let behind: [String] = isTerminating ? self.services(behindGateway: instance.name).value.map(\.service) : []
        return ([instance.proxiedService ?? instance.name] + behind).map(\.asciiLowercased)
    }
}
