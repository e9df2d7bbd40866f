import ClusterAPI
import Dialing
import Federation
import FoundationEssentials
import Protocol
import Registry
import Transport
import Units

// A server that does not hear from the peer takes the rows from another server of its own cluster.
extension Channel {
    struct RelayRequest: Codable, Sendable {
        var id: String
        var digest: String
        /// In nanoseconds. Nil without rows.
        var age: UInt64?
    }

    /// Runs until cancelled. Each sibling has its own task, so a silent one delays nothing.
    func followSiblings() async {
        var tasks: [String: Task<Void, Never>] = [:]
        while !Task.isCancelled {
            let addresses: Set<String> = Set(self.ports.ownServers.map(\.address)).subtracting([self.ports.rpcAddress])
            for address in addresses where tasks[address] == nil {
                tasks[address] = Task { await self.follow(address) }
            }
            for address in tasks.keys where !addresses.contains(address) {
                tasks.removeValue(forKey: address)?.cancel()
            }
            await Self.pause(.seconds(2))
        }
        for task in tasks.values { task.cancel() }
    }

    private func follow(_ sibling: String) async {
        while !Task.isCancelled {
            let request = RelayRequest(
                id: self.record.rowsID, digest: self.imports.digest, age: self.imports.rows?.age.rawValue)
            guard self.with({ $0.source.wants(sibling, now: SystemClock.now()) }),
                let response = await self.ports.ask(
                    PeerMethod.relay.request(body: LinkJSON.bytes(request)).http, ofServerAt: sibling,
                    timeout: .seconds(5)),
                response.status == 200,
                let age = response.headers.first.flatMap({ UInt64($0.value) }).map({ Nanoseconds($0) })
            else {
                self.with { $0.source.drop(sibling) }
                await Self.pause(.milliseconds(300))
                continue
            }
            do throws(ClusterError) {
                try self.imports.take(Array(response.body), age: age) {
                    let ownAge: Nanoseconds? = self.imports.rows?.age
                    return self.with { $0.source.take(from: sibling, age: age, ownAge: ownAge, now: SystemClock.now()) }
                }
            } catch {
                self.log.warn(.sibling, of: self.record.name, "from the server \(sibling), \(error)")
                await Self.pause(.seconds(1))
            }
            await Self.pause(Self.round)
        }
    }

    /// Nil if this server's rows would not help the sibling.
    func answer(_ request: RelayRequest) async -> PeerHTTPResponse? {
        let (source, age): (RowSource, Nanoseconds?) = (self.with { $0.source }, request.age.map { Nanoseconds($0) })
        guard let before = self.imports.rows, source.relays(age: before.age, toAge: age, now: SystemClock.now()) else {
            return nil
        }
        if before.set.digest == request.digest {
            try? await self.imports.waitForChange(
                of: .services, after: before.services.registry.appliedIndex, timeout: .milliseconds(500))
        }
        let rows: Imports.Rows = self.imports.rows ?? before
        var response = PeerHTTPResponse()
        (response.status, response.body) = (200, Data(rows.set.difference(from: request.digest)))
        response.headers = [PeerHeader("Age", String(rows.age.rawValue))]
        return response
    }
}
