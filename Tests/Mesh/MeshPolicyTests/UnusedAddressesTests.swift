import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing
import Units

struct UnusedAddressesTests {
    private func assign(_ name: String, attempt: UInt64 = 0, _ shelf: inout Shelf) throws {
        let document = VirtualAddress(for: name, attempt: attempt).document(of: name)
        try shelf.apply { command in
            (command.documentPut.kind, command.documentPut.name) = (document.kind, document.name)
            (command.documentPut.alias, command.documentPut.body) = (document.alias, .init(document.body))
        }
    }

    private func register(_ name: String, _ shelf: inout Shelf) throws {
        try shelf.apply { command in
            (command.register.node.name, command.register.node.address) = ("n", "10.0.0.1")
            (command.register.service.id, command.register.service.name) = (name, name)
            command.register.service.connectJson = .init(#"{"Native":true}"#.utf8)
        }
    }

    private func at(_ minutes: UInt64) -> Instant { .start + .seconds(60 * minutes) }

    @Test func onlyAnAddressGoesThatItsServiceWouldGetAgain() throws {
        var shelf = Shelf()
        for name in ["gone", "Running", "redirected"] { try self.assign(name, &shelf) }
        try self.assign("displaced", attempt: 1, &shelf)
        try self.register("Running", &shelf)
        try shelf.write(#"{"Kind":"service-resolver","Name":"redirected","Redirect":{"Service":"Running"}}"#)
        var addresses = UnusedAddresses()
        let found = [0, 59, 60].map { addresses.look(shelf.registry, at: self.at($0)).map(\.name) }
        #expect(found == [[], [], ["gone"]])
    }

    @Test func aServiceThatWasBackGetsAnotherHour() throws {
        var shelf = Shelf()
        try self.assign("job", &shelf)
        let without = shelf.registry
        try self.register("job", &shelf)
        var addresses = UnusedAddresses()
        let looks: [(Registry, UInt64)] = [
            (without, 0), (shelf.registry, 30), (without, 40), (without, 99), (without, 100),
        ]
        let counts = looks.map { addresses.look($0.0, at: self.at($0.1)).count }
        #expect(counts == [0, 0, 0, 0, 1])
    }
}
