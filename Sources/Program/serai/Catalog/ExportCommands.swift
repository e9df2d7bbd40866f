import APIClient
import ArgumentParser
import Registry
import Terminal
import Units

/// The config entry `exported-services`.
public struct ExportsEntry: Codable, Sendable {
    struct Consumer: Codable, Sendable { var Peer: String? }

    struct Service: Codable, Sendable {
        var Name: String
        var Consumers: [Consumer]?
    }

    var Kind: String = "exported-services"
    var Name: String = "default"
    var Services: [Service]?
    var Meta: [String: String]?
    var ModifyIndex: UInt64?

    public init() {}

    public func adding(_ name: String, for peers: [String]) -> ExportsEntry {
        var services: [Service] = self.Services ?? []
        let place: Int = services.firstIndex { $0.Name.asciiLowercased == name.asciiLowercased } ?? services.count
        if place == services.count { services.append(Service(Name: name)) }
        var consumers: [Consumer] = services[place].Consumers ?? []
        for peer in peers where !consumers.contains(where: { $0.Peer == peer }) {
            consumers.append(Consumer(Peer: peer))
        }
        services[place].Consumers = consumers
        var entry: ExportsEntry = self
        entry.Services = services
        return entry
    }
}

struct ServicesExport: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "export", abstract: "Exports a service to peers",
        discussion: """
            Adds to the config entry exported-services, which needs mesh:write. To end an export, write that entry without it. \
            Callers in a peer's mesh also need an intention.
            """)
    @Option(name: .customLong("name"), help: "The service, or * for all.") var name: String
    @Option(name: .customLong("consumer-peers"), help: .init("The peers, separated by commas.", valueName: "names"))
    var peers: String
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let peers: [String] = self.peers.split(separator: ",", omittingEmptySubsequences: false).map { String($0) }
        if let wrong = peers.first(where: { !Place.isPeerName($0) }) {
            throw CommandFailure("Invalid peer \"\(wrong)\": a peer's name is one DNS label in lower case")
        }
        let client: APIClient = try self.api.client()
        for _ in 0..<10 {
            guard try await self.add(peers, client) else { continue }
            if self.name.lowercased() == "consul" { Output.error("Warning: The service consul is never exported") }
            for peer in peers where (try? await client.send(.GET, "/v1/peering/\(peer)"))?.status == 404 {
                Output.error("Warning: No peering has the name \(peer). The export applies as soon as one has")
            }
            return self.api.showDone(
                "Successfully exported service \"\(self.name)\" to cluster peers \"\(self.peers)\"")
        }
        throw CommandFailure("Config entry was changed during update. Please try again")
    }

    /// False if somebody else has changed the entry meanwhile.
    private func add(_ peers: [String], _ client: APIClient) async throws -> Bool {
        let reply: AgentReply = try await client.send(.GET, "/v1/config/exported-services/default")
        var entry: ExportsEntry = .init()
        if reply.status != 404 {
            try reply.demandSuccess(failing: "Error reading config entry exported-services/default")
            entry = try reply.decoded(ExportsEntry.self)
        }
        let written: AgentReply = try await client.demand(
            .PUT, "/v1/config", query: [("cas", "\(entry.ModifyIndex ?? 0)")],
            body: JSONText.body(entry.adding(self.name, for: peers)), failing: "Error writing config entry")
        guard try written.decoded(Bool.self) else { return false }
        written.showWarning()
        return true
    }
}

struct CrossingServices: ParsableArguments {
    @Option(name: .customLong("filter"), help: "Only what matches this expression.") var filter: String?

    private struct Row: Decodable {
        struct Takers: Decodable { var Peers: [String]? }

        var Service: String
        var Consumers: Takers?
        var SourcePeer: String?

        var peers: String { self.SourcePeer ?? (self.Consumers?.Peers ?? []).joined(separator: ", ") }
    }

    /// - Parameter direction: `exported` or `imported`.
    fileprivate func show(_ direction: String, column: String, _ api: APIOptions) async throws {
        let query: [(String, String?)] = self.filter == nil ? [] : [("filter", self.filter)]
        let reply: AgentReply = try await api.client().demand(
            .GET, "/v1/\(direction)-services", query: Listing.query(api, query),
            failing: "Error reading \(direction) services")
        if api.format == .json { return Output.line(reply.text) }
        let rows: [[String]] = try reply.decoded([Row].self).map { [$0.Service, $0.peers] }
        if rows.isEmpty { return Output.line("No \(direction) services found") }
        Output.print(table: [["Service", column]] + rows)
    }
}

struct ServicesExported: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "exported-services", abstract: "Lists the exported services and their peers")
    @OptionGroup var list: CrossingServices
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws { try await self.list.show("exported", column: "Consumer Peers", self.api) }
}

struct ServicesImported: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "imported-services", abstract: "Lists the services that peers export to this cluster")
    @OptionGroup var list: CrossingServices
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws { try await self.list.show("imported", column: "Source Peer", self.api) }
}
