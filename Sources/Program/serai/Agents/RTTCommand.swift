import APIAnswers
import APIClient
import ArgumentParser
import Glibc
import Registry
import Terminal

struct RTTCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rtt", abstract: "Estimates the round trip time between two nodes",
        usage: "\(Invocation.programName) rtt [flags] NODE [NODE]",
        discussion: """
            The second node is the agent's own by default. With -wan, write servers as NAME.DATACENTER. The estimate \
            comes from network coordinates, so both nodes must have them.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("wan"), help: "Between a server of this datacenter and any other server.")
    var wan = false
    @Argument(help: "One or two nodes' names.") var nodes: [String] = []

    func run() async throws {
        guard (1...2).contains(self.nodes.count) else {
            throw CommandFailure("One or two node names must be specified")
        }
        let client = try self.api.client()
        let (first, second, seconds) =
            self.wan ? try await self.betweenDatacenters(client) : try await self.within(client)
        let text = Self.threeDecimals(seconds * 1000)
        let kind = self.wan ? "WAN" : "LAN"
        if self.api.format == .json {
            return Output.line(
                try JSONText.of(["Node": first, "Other": second, "Milliseconds": text, "Coordinates": kind]))
        }
        Output.line("Estimated \(first) <-> \(second) rtt: \(text) ms (using \(kind) coordinates)")
    }

    private static func threeDecimals(_ number: Double) -> String {
        // The largest `Double` has 309 digits.
        var text = [CChar](repeating: 0, count: 320)
        _ = withVaList([number]) { vsnprintf(&text, 320, "%.3f", $0) }
        return String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    private func within(_ client: APIClient) async throws -> (String, String, Double) {
        let other: String
        if self.nodes.count == 2 { other = self.nodes[1] } else { other = try await Self.ownName(client).name }
        let answer = try await client.demand(.GET, "/v1/coordinate/nodes", failing: "Error getting coordinates")
        let rows = try answer.decoded([CoordinateRow].self)
        func coordinate(_ name: String) throws -> Coordinate {
            guard let row = rows.first(where: { Self.isSame($0.Node, name) }) else { throw Self.unknown(name) }
            return row.coordinate
        }
        return (self.nodes[0], other, try Self.seconds(from: coordinate(self.nodes[0]), to: coordinate(other)))
    }

    private func betweenDatacenters(_ client: APIClient) async throws -> (String, String, Double) {
        var names = self.nodes
        guard names.allSatisfy({ $0.contains(".") }) else { throw Self.noDatacenter }
        if names.count == 1 {
            let own = try await Self.ownName(client)
            names.append(own.name + "." + own.datacenter)
        }
        let answer = try await client.demand(.GET, "/v1/coordinate/datacenters", failing: "Error getting coordinates")
        let areas = try answer.decoded([CoordinateArea].self)
        func coordinate(_ name: String) throws -> Coordinate {
            guard let dot = name.lastIndex(of: ".") else {
                throw Self.noDatacenter
            }
            let (node, datacenter) = (name[..<dot], name[name.index(after: dot)...])
            for area in areas where area.Datacenter == datacenter {
                for row in area.Coordinates where Self.isSame(row.Node, String(node)) { return row.coordinate }
            }
            throw Self.unknown(name)
        }
        return (names[0], names[1], try Self.seconds(from: coordinate(names[0]), to: coordinate(names[1])))
    }

    private static func isSame(_ left: String, _ right: String) -> Bool { left.lowercased() == right.lowercased() }

    private static func unknown(_ name: String) -> CommandFailure {
        CommandFailure("Could not find a coordinate for node \"\(name)\"")
    }

    private static func seconds(from one: Coordinate, to other: Coordinate) throws -> Double {
        guard one.vector.count == other.vector.count else {
            throw CommandFailure("Error! The coordinates have different dimensions and can't be compared")
        }
        return one.distance(to: other)
    }

    private static let noDatacenter = CommandFailure(
        "Node names must be specified as <node name>.<datacenter> with -wan")

    private static func ownName(_ client: APIClient) async throws -> (name: String, datacenter: String) {
        let answer = try await client.demand(.GET, "/v1/agent/self", failing: "Unable to look up local node")
        let config = try answer.decoded(AgentSelf.self).Config
        return (config.NodeName, config.Datacenter)
    }
}
