import APIAnswers
import APIClient
import APIModel
import HCL
import MeshPolicy
import NIOCore
import Units

extension APIClient {
    /// Nil if there are none, or if they can't be read.
    func proxyDefaults() async -> ConfigEntry? {
        guard let reply = try? await self.send(.GET, "/v1/config/proxy-defaults/global", timeout: .seconds(5)),
            reply.status == 200
        else { return nil }
        return try? ConfigEntry(unvalidated: HCLDocument.parse(reply.body, syntax: .json, file: "proxy-defaults"))
    }

    /// Warnings about new settings that Envoy can obey only in part.
    func limitsOfEnvoy(from old: ConfigEntry?, to new: ConfigEntry?) async -> [String] {
        guard let new else { return [] }
        if new.prefersNearby, old?.prefersNearby != true {
            return [
                "with PrioritizeByLocality, some calls to a broken zone can fail until its health checks do: "
                    + "give the instances checks with a short interval"
            ]
        }
        guard new.kind == .apiGateway || new.kind == .ingressGateway else { return [] }
        let added: Set<Int> = Set(new.gatewayListeners.map(\.port)).subtracting(old?.gatewayListeners.map(\.port) ?? [])
        guard !added.isEmpty,
            let reply = try? await self.send(
                .GET, "/v1/health/service/" + PercentEncoding.of(new.name), timeout: .seconds(5)),
            let rows = try? reply.decoded([InstanceRow<ProxyBlock>].self)
        else { return [] }
        return added.intersection(rows.compactMap(\.Service.Port)).sorted().map {
            "a running gateway may serve /ready at port \($0), and then can't open this listener: "
                + "restart it with another -envoy-ready-bind-port"
        }
    }
}
