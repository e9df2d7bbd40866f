import NIOConcurrencyHelpers
import NIOCore
import Sockets
import Synchronization
import Testing
import Transport
import Units

@Suite struct NameLookupTests {
    private static func socket(_ address: String) throws -> SocketAddress {
        try SocketAddress(ipAddress: address, port: 0)
    }

    @Test func aNameLeadsToAllItsAddressesOfBothFamilies() async throws {
        let found = try ["10.0.0.1", "fd00::2", "10.0.0.1", "10.0.0.3"].map { try Self.socket($0) }
        let lookups = NameLookups { _ in .success(found) }
        #expect(
            try await lookups.places(of: "servers:8300", within: .seconds(30))
                == ["10.0.0.1:8300", "[fd00::2]:8300", "10.0.0.3:8300"])
    }

    @Test func addressesAreNotLookedUp() async throws {
        let lookups = NameLookups { _ in .failure(NameLookupError(host: "", reason: "asked")) }
        #expect(try await lookups.places(of: "10.0.0.1:1", within: .seconds(30)) == ["10.0.0.1:1"])
        #expect(try await lookups.places(of: "[::1]:1", within: .seconds(30)) == ["[::1]:1"])
        await #expect(throws: TransportError.invalidAddress("a")) {
            try await lookups.places(of: "a", within: .seconds(1))
        }
    }

    @Test func aNameIsLookedUpAnewEachTime() async throws {
        let count = Atomic(0)
        let lookups = NameLookups { _ in
            let number = count.add(1, ordering: .relaxed).newValue
            return Result { try Self.socket("10.0.0.\(number)") }.map { [$0] }
                .mapError { NameLookupError(host: "", reason: "\($0)") }
        }
        for number in 1...3 {
            #expect(try await lookups.places(of: "s:1", within: .seconds(30)) == ["10.0.0.\(number):1"])
        }
    }

    @Test func namesBeyondTheThreadsWaitForTheirTurn() async throws {
        let gate = ConditionLock(value: 0)
        let running = Atomic(0)
        let found = try Self.socket("10.0.0.9")
        let lookups = NameLookups { host in
            if host == "quick" { return .success([found]) }
            running.add(1, ordering: .relaxed)
            gate.lock(whenValue: 1)
            gate.unlock()
            return .success([found])
        }
        for number in 1..<NameLookups.threadsMax { _ = await lookups.answer("silent-\(number)", within: .zero) }
        #expect(try await lookups.places(of: "quick:1", within: .seconds(30)) == ["10.0.0.9:1"])
        for number in 0..<20 { _ = await lookups.answer("late-\(number)", within: .zero) }
        #expect(running.load(ordering: .relaxed) <= NameLookups.threadsMax)
        gate.lock()
        gate.unlock(withValue: 1)
        #expect(try await lookups.places(of: "late-19:1", within: .seconds(30)) == ["10.0.0.9:1"])
    }

    @Test func aSilentNameServerHoldsUpNobodyAndIsAskedOnce() async throws {
        let gate = ConditionLock(value: 0)
        let asked = Atomic(0)
        let lookups = NameLookups { host in
            guard host == "silent" else {
                return Result { [try Self.socket("10.0.0.9")] }.mapError { _ in .init(host: host, reason: "") }
            }
            asked.add(1, ordering: .relaxed)
            gate.lock(whenValue: 1)
            gate.unlock()
            return .success([])
        }
        for _ in 0..<20 {
            await #expect(throws: TransportError.unknownHost("silent", reason: "no name server responded in time")) {
                try await lookups.places(of: "silent:1", within: .milliseconds(5))
            }
        }
        #expect(try await lookups.places(of: "other:1", within: .seconds(30)) == ["10.0.0.9:1"])
        #expect(asked.load(ordering: .relaxed) == 1)
        gate.lock()
        gate.unlock(withValue: 1)
    }
}
