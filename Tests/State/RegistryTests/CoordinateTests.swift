import Protocol
import Registry
import TestSupport
import Testing

private func place(_ x: Double, _ y: Double = 0, height: Double = 0, adjustment: Double = 0) -> Coordinate {
    Coordinate(vector: [x, y, 0, 0, 0, 0, 0, 0], error: 0.5, adjustment: adjustment, height: height)
}

@Suite struct CoordinateTests {
    private func write(_ coordinate: Coordinate, ofNode node: String, to world: inout World) throws {
        let document = try #require(world.registry.writing(coordinate, ofNode: node))
        #expect(document.owner == .node(node))
        let body = String(decoding: document.body, as: UTF8.self)
        #expect(try world.document(document.kind, document.name, node: node, body: body))
    }

    /// Creates the nodes n1, n2 and so on at these positions on a line.
    private func world(_ places: [Double?]) throws -> World {
        var world = World()
        for (position, x) in places.enumerated() {
            try world.register(node: "n\(position + 1)")
            if let x { try self.write(place(x), ofNode: "n\(position + 1)", to: &world) }
        }
        return world
    }

    private func sorted(_ rows: [String], from node: String, in world: World) -> [String] {
        var rows = rows
        world.registry.sortByDistance(&rows, from: node) { String($0.prefix(2)) }
        return rows
    }

    @Test func distancesAreThoseOfConsul() {
        let one = place(3, height: 1, adjustment: 0.5)
        #expect(one.distance(to: place(0, 4, height: 2, adjustment: -0.25)) == 5 + 3 + 0.25)
        // An adjustment never makes a distance negative.
        #expect(one.distance(to: place(0, 4, height: 2, adjustment: -20)) == 8)
        #expect(one.distance(to: Coordinate(vector: [0], error: 0, adjustment: 0, height: 0)) == .infinity)
    }

    @Test func whatIsWrittenIsReadAgainWhateverTheNamesCase() throws {
        var world = World()
        try world.register(node: "Web-1")
        let odd = Coordinate(
            vector: [0.1, -1e-7, 1.2345678901234569e23, 0, 1.0 / 3, 1e-300, 7, -8], error: 1.5, adjustment: -0.25,
            height: 1e-5)
        try self.write(odd, ofNode: "WEB-1", to: &world)
        #expect(world.registry.coordinate(ofNode: "web-1").value == odd)
        #expect(world.registry.coordinates().value == [NodeCoordinate(node: "WEB-1", coordinate: odd)])
        #expect(world.registry.coordinates().index == world.index)
    }

    @Test func onlyWhatChangesAKnownNodesPlaceIsWritten() throws {
        var world = try self.world([1])
        #expect(world.registry.writing(place(1), ofNode: "N1") == nil)
        #expect(world.registry.writing(place(2), ofNode: "n1") != nil)
        #expect(world.registry.writing(place(1), ofNode: "nobody") == nil)
        try world.deregister(node: "n1")
        #expect(world.registry.coordinates().value.isEmpty)
    }

    @Test func theNearestComeFirstAndWhoIsNowhereLast() throws {
        let world = try self.world([0, 5, nil, 1, -3])
        #expect(self.sorted(["n1", "n2", "n3", "n4", "n5"], from: "N1", in: world) == ["n1", "n4", "n5", "n2", "n3"])
        #expect(self.sorted(["n3", "xx", "n5", "n4"], from: "n2", in: world) == ["n4", "n5", "n3", "xx"])
    }

    @Test func rowsAtOneDistanceStayInTheirOrder() throws {
        let world = try self.world([0, 0.1 + 0.2, -0.3, 0.1])
        #expect(
            self.sorted(["n3 b", "n2 a", "n3 a", "n4 b", "n2 b", "n4 a"], from: "n1", in: world)
                == ["n4 b", "n4 a", "n3 b", "n2 a", "n3 a", "n2 b"])
    }

    @Test func aNodeIsNearestToItselfHoweverLongItsWayIntoTheNetwork() throws {
        var world = try self.world([nil, 1])
        try self.write(place(0, height: 3), ofNode: "n1", to: &world)
        #expect(self.sorted(["n2", "n1"], from: "N1", in: world) == ["n1", "n2"])
    }

    @Test func fromNowhereNothingIsSorted() throws {
        let world = try self.world([0, 5, nil, 1])
        for node in ["n3", "nobody", ""] {
            #expect(self.sorted(["n2", "n4", "n1"], from: node, in: world) == ["n2", "n4", "n1"])
        }
    }
}

@Suite struct VivaldiTests {
    /// Nodes in a plane. Each has its own latency to the network.
    private struct Network {
        var random: SeededGenerator
        var nodes: [Vivaldi]
        /// In seconds.
        let roundTrips: [[Double]]

        init(count: Int, seed: UInt64) {
            var random = SeededGenerator(seed: seed)
            let places = (0..<count).map { _ in
                [0.1, 0.1, 0.005].map { Double.random(in: 0...$0, using: &random) }
            }
            self.roundTrips = places.map { one in
                places.map { other in
                    let (x, y) = (one[0] - other[0], one[1] - other[1])
                    return (x * x + y * y).squareRoot() + one[2] + other[2]
                }
            }
            self.nodes = Array(repeating: Vivaldi(), count: count)
            self.random = random
        }

        /// - Parameters:
        /// - servers: the number of nodes, from the first on, that all nodes measure. Nil if each node measures any five.
        /// - noise: the maximum share by which a measured round trip is too long.
        mutating func pass(rounds: Int, servers: Int? = nil, noise: Double = 0) {
            for _ in 0..<rounds {
                for node in self.nodes.indices {
                    let others = self.nodes.indices.prefix(servers ?? .max).filter { $0 != node }
                    let sightings = others.shuffled(using: &self.random).prefix(5).map { other in
                        Vivaldi.Sample(
                            coordinate: self.nodes[other].published,
                            roundTrip: self.roundTrips[node][other]
                                * (1 + Double.random(in: 0...noise, using: &self.random)))
                    }
                    let direction = (0..<Coordinate.dimensions).map { _ in
                        Double.random(in: 0.1...1, using: &self.random)
                    }
                    self.nodes[node].move(by: sightings, direction: direction)
                }
            }
        }

        /// The relative errors of the estimates: the median and the 90th percentile.
        var errors: (median: Double, ninth: Double) {
            var errors: [Double] = []
            for one in self.nodes.indices {
                for other in 0..<one {
                    let estimate = self.nodes[one].published.distance(to: self.nodes[other].published)
                    errors.append(abs(estimate - self.roundTrips[one][other]) / self.roundTrips[one][other])
                }
            }
            errors.sort()
            return (errors[errors.count / 2], errors[errors.count * 9 / 10])
        }
    }

    @Test(arguments: scaled(seeds: UInt64(1)...5)) func distancesComeToFitTheRoundTrips(_ seed: UInt64) {
        var network = Network(count: 20, seed: seed)
        network.pass(rounds: 3)
        #expect(network.errors.median < 0.2)
        network.pass(rounds: 17)
        #expect(network.errors.median < 0.05 && network.errors.ninth < 0.15)
    }

    @Test(arguments: scaled(seeds: UInt64(1)...5)) func threeServersAreEnoughForNodesThatNeverMeet(_ seed: UInt64) {
        var network = Network(count: 20, seed: seed)
        network.pass(rounds: 60, servers: 3)
        #expect(network.errors.median < 0.25)
    }

    @Test func aStillNetworkGivesNoNews() {
        var network = Network(count: 20, seed: 7)
        network.pass(rounds: 60, servers: 3, noise: 0.02)
        var news = 0
        for _ in 0..<100 {
            let before = network.nodes.map(\.published)
            network.pass(rounds: 1, servers: 3, noise: 0.02)
            news += zip(before, network.nodes).count { $0 != $1.published }
        }
        // Out of 2,000 updates.
        #expect(news < 20)
    }

    @Test func whoComesBackGoesOnFromWhereItWas() {
        var network = Network(count: 20, seed: 8)
        network.pass(rounds: 60)
        let before = network.nodes[3].published
        network.nodes[3] = Vivaldi(at: before)
        network.pass(rounds: 5)
        #expect(network.nodes[3].published == before)
    }

    @Test func aMoveIsTold() throws {
        var node = Vivaldi()
        let sighting = Vivaldi.Sample(coordinate: place(0), roundTrip: 0.01)
        node.move(by: [sighting], direction: [1, 0, 0, 0, 0, 0, 0, 0])
        #expect(node.published.vector[0] > 0.005 && node.published.vector[0] < 0.01)
        #expect(node.published.vector.dropFirst().allSatisfy { $0 == 0 } && node.published.error < 1.5)
    }

    @Test func whatNobodyMeasuresLeadsNobodyAstray() {
        var far = place(1e9)
        var node = Vivaldi(at: far)
        #expect(node.published == .origin)
        far.vector = [.nan]
        var sightings = [far, place(.infinity)].map { Vivaldi.Sample(coordinate: $0, roundTrip: 0.1) }
        sightings += [-1, 11, .nan].map { Vivaldi.Sample(coordinate: place(1), roundTrip: $0) }
        for sighting in sightings {
            node.move(by: [sighting], direction: [1, 0, 0, 0, 0, 0, 0, 0])
        }
        #expect(node.published == .origin)
    }
}
