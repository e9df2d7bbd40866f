import APIAnswers
import MeshPolicy

extension ExplainingAgent {
    /// For each zone of the source's proxies, the instances that get its calls. Empty without `PrioritizeByLocality`.
    func zoneNotes(from source: String, to target: AgentChain.Target) async throws -> [String] {
        guard target.prefersNearby, target.Peer == nil else { return [] }
        var proxies: [Row] = try await self.rows(of: source, "")
        if proxies.isEmpty { proxies = try await self.rows(of: source, "", in: "service") }
        let healthy: [Row] = try await self.rows(of: target.Service, target.Subset?.Filter ?? "")
            .filter { $0.getsCalls(onlyPassing: target.Subset?.OnlyPassing ?? false) }
        let places: [Nearness?] = healthy.map(\.Service.nearness)
        return Set(proxies.compactMap(\.Service.nearness)).compactMap { (zone: Nearness) -> String? in
            guard let nearest = zone.tiers(of: healthy, at: places).first(where: { !$0.isEmpty }) else { return nil }
            let shown: String = nearest.prefix(3).map(\.instance.Address).joined(separator: ", ")
            return "calls from \(zone.text) go to \(nearest.count) of \(healthy.count) instances of \(target.Service): "
                + (nearest.count > 3 ? "\(shown) …" : shown)
        }.sorted()
    }
}
