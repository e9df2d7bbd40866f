/// The current addresses of the servers. After a change, nobody answers at the old address, or another server does.
struct Addresses {
    /// All addresses, a few more than there are servers. They are the `retry_join` of each server.
    let all: [String]
    /// For each slot, the position of its address in `all`.
    private var places: [Int]

    private static let spare = 3

    init(slots: Int) {
        self.all = (1...slots + Self.spare).map { "10.0.0.\($0):8300" }
        self.places = Array(0..<slots)
    }

    func address(of slot: Int) -> String { self.all[self.places[slot]] }

    /// Nil if no server has this address.
    func slot(at address: String) -> Int? { self.places.firstIndex { self.all[$0] == address } }

    /// Gives a server an unused address.
    mutating func move(_ slot: Int, _ random: inout SimulationRandom) {
        let free = self.all.indices.filter { !self.places.contains($0) }
        if let place = random.pick(free) { self.places[slot] = place }
    }

    /// Gives each server a random address. It may be new, the old one of another server, or the same as before.
    mutating func shuffle(_ random: inout SimulationRandom) {
        var order = Array(self.all.indices)
        random.shuffle(&order)
        self.places = Array(order.prefix(self.places.count))
    }
}
