import APIClient
import MeshPolicy
import NIOCore
import Terminal
import Units

/// Asks each datacenter which calls an entry would cut there. Nothing is written.
struct EntryTrial {
    private let name: EntryName
    private let json: String
    private let client: APIClient

    init(of name: EntryName, json: String, _ client: APIClient) {
        (self.name, self.json, self.client) = (name, json, client)
    }

    /// An entry without settings has the effect of none.
    init(deleting name: EntryName, _ client: APIClient) throws {
        self.init(of: name, json: try JSONText.of(["Kind": name.kind, "Name": name.name]), client)
    }

    /// - Parameter isChecked: true to throw if this datacenter would refuse the entry.
    func cuts(isChecked: Bool) async throws -> [String] {
        let own: AgentReply? = isChecked ? try await self.ask(self.client) : try? await self.ask(self.client)
        if isChecked, own?.text != "true" { throw CommandFailure("Error! -dry-run needs a server of Serai") }
        var found: [String] = own?.headers["x-serai-warning"].map { [$0] } ?? []
        guard self.isOfDefaults else { return found }
        let names: [String]? = try? await self.client.send(.GET, "/v1/catalog/datacenters").decoded([String].self)
        for name in names ?? [] where names?.count != 1 {
            var far: APIClient = self.client
            far.datacenter = name
            guard let warning = try? await self.ask(far).headers["x-serai-warning"], !found.contains(warning) else {
                continue
            }
            found.append("in \(name.printable), \(warning.printable)")
        }
        return found
    }

    /// Names the calls that a change of a gateway mode would cut. At a terminal, it then asks.
    func confirmCuts() async throws -> [String] {
        guard self.isOfDefaults else { return [] }
        let stored: String = (try? await self.client.send(.GET, self.name.path, timeout: .seconds(5)))?.text ?? ""
        guard [self.json, stored].contains(where: { $0.contains(#""local""#) || $0.contains(#""remote""#) }) else {
            return []
        }
        let found: [String] = try await self.cuts(isChecked: false)
        for text in found { Output.error("Warning: \(self.name.text): \(text)") }
        if !found.isEmpty, Question.canBeAsked, !Question.isAgreed("Type yes to go on: ") {
            throw CommandFailure("Nothing was changed.")
        }
        return found
    }

    private var isOfDefaults: Bool {
        [.proxyDefaults, .serviceDefaults].contains(ConfigEntry.Kind(rawValue: self.name.kind))
    }

    /// Consul ignores `dry-run`. No entry has this index, so it writes nothing.
    private func ask(_ client: APIClient) async throws -> AgentReply {
        try await client.demand(
            .PUT, "/v1/config", query: [("dry-run", "true"), ("cas", "\(Int64.max)")], body: Array(self.json.utf8),
            failing: "Error checking config entry \(self.name.text)")
    }
}
