import APIAnswers
import APIClient
import ArgumentParser
import Terminal
import Units

struct CatalogCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "catalog", abstract: "Lists datacenters, nodes and services",
        subcommands: [CatalogDatacenters.self, CatalogNodes.self, CatalogServices.self])
}

struct CatalogDatacenters: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "datacenters", abstract: "Lists datacenters")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, "/v1/catalog/datacenters", failing: "Error listing datacenters")
        let names = try answer.decoded([String].self)
        if self.api.format == .json { return Output.line(JSONText.list(names)) }
        names.forEach(Output.line)
    }
}

struct CatalogNodes: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "nodes", abstract: "Lists nodes")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("detailed"), help: "Show tagged addresses and metadata too.") var detailed = false
    @Option(name: .customLong("service"), help: "Only nodes that provide this service.") var service: String?
    @Option(name: .customLong("near"), help: "Sort by distance to this node.") var near: String?
    @Option(name: .customLong("node-meta"), help: "Only nodes with key=value; repeatable.") var nodeMeta: [String] = []
    @Option(name: .customLong("filter"), help: "Only what matches this expression.") var filter: String?

    func run() async throws {
        var query = try Listing.meta(self.nodeMeta)
        if let near { query.append(("near", near)) }
        if let filter { query.append(("filter", filter)) }
        let path =
            self.service.map { "/v1/catalog/service/" + PercentEncoding.of($0) }
            ?? "/v1/catalog/nodes"
        let answer = try await self.api.listingClient().demand(
            .GET, path, query: Listing.query(self.api, query), failing: "Error listing nodes")
        if self.api.format == .json { return Output.line(answer.text) }
        var rows = try answer.decoded([NodeRow].self)
        if rows.isEmpty { return Output.error("No nodes match the given query - try expanding your search.") }
        if self.service != nil { rows = Self.withoutRepeats(rows) }
        let head = ["Node", "ID", "Address", "DC"] + (self.detailed ? ["TaggedAddresses", "Meta"] : [])
        Output.print(
            table: [head]
                + rows.map { row in
                    let short = [
                        row.Node, self.detailed ? row.ID : String(row.ID.prefix(8)), row.Address, row.Datacenter,
                    ]
                    guard self.detailed else { return short }
                    return short + [Listing.pairs(row.TaggedAddresses), Listing.pairs(row.Meta ?? row.NodeMeta)]
                })
    }

    /// Lists a node only once, even if it has several instances of the service.
    private static func withoutRepeats(_ rows: [NodeRow]) -> [NodeRow] {
        var seen: Set<String> = []
        return rows.filter { seen.insert($0.Node).inserted }.sorted { $0.Node < $1.Node }
    }
}

struct CatalogServices: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "services", abstract: "Lists services")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("tags"), help: "Show each service's tags.") var tags = false
    @Option(name: .customLong("node"), help: "Only services of this node.") var node: String?
    @Option(name: .customLong("node-meta"), help: "Only services on nodes with key=value; repeatable.")
    var nodeMeta: [String] = []

    func run() async throws {
        let client = try self.api.listingClient()
        var query = try Listing.meta(self.nodeMeta)
        query = Listing.query(self.api, query)
        let failing = "Error listing services"
        let path = self.node.map { "/v1/catalog/node/" + PercentEncoding.of($0) }
        let answer = try await client.demand(.GET, path ?? "/v1/catalog/services", query: query, failing: failing)
        if self.api.format == .json { return Output.line(answer.text) }
        var found: [String: Set<String>] = [:]
        if path != nil {
            let known = try answer.decoded(NodeServiceRows?.self)
            for service in (known?.Services ?? [:]).values {
                found[service.name, default: []].formUnion(service.Tags ?? [])
            }
        } else {
            found = try answer.decoded([String: [String]].self).mapValues(Set.init)
        }
        if found.isEmpty { return Output.error("No services match the given query - try expanding your search.") }
        let rows = found.sorted { $0.key < $1.key }.map { name, tags in
            self.tags ? [name, "    " + tags.sorted().joined(separator: ",")] : [name]
        }
        Output.line(Output.table(rows))
    }
}
