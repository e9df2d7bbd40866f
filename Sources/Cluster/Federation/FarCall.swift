import ClusterAPI
import Dialing
import NodeParts
import Protocol
import Synchronization
import Transport
import Units

/// One request on its way to another datacenter.
final class FarCall: HTTPForwarder {
    private let contact: Contact
    /// The server that has responded holds the further parts of its response.
    private let holder: Mutex<String?> = Mutex(nil)

    init(_ contact: Contact) { self.contact = contact }

    func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds
    ) async throws(ClusterError) -> PeerHTTPResponse {
        var call = PeerRequest()
        call.http = request
        // An agent may send the same write through another server, so its number stays.
        let ticket: RequestTracker.Ticket? =
            retry == .numbered && request.client == 0 ? self.contact.requests.begin() : nil
        if let ticket { self.contact.requests.stamp(&call.http, ticket) }
        defer { if let ticket { self.contact.requests.end(ticket) } }
        var attempts = Attempts(now: SystemClock.now(), timeout: timeout)
        var tried: Set<String> = []
        while true {
            let reach: Reachability = self.contact.reach
            let usable: [String] = self.holder.withLock { $0.map { [$0] } } ?? reach.usable
            if tried.isSuperset(of: usable) { tried = [] }
            if let address = usable.first(where: { !tried.contains($0) }) {
                tried.insert(address)
                if let response = try await self.attempt(call, at: address, retry: retry, &attempts) {
                    self.holder.withLock { $0 = address }
                    return response
                }
            } else if reach.state(at: SystemClock.now()) == .failing || self.contact.link.isSuspended {
                throw self.failure(attempts)
            }
            let now: Instant = SystemClock.now()
            if now >= attempts.end || self.contact.isClosed { throw self.failure(attempts) }
            try await attempts.pause(at: now)
        }
    }

    /// Nil if another attempt may help.
    private func attempt(
        _ call: PeerRequest, at address: String, retry: ForwardRetry, _ attempts: inout Attempts
    ) async throws(ClusterError) -> PeerHTTPResponse? {
        let response: PeerResponse
        do throws(TransportError) {
            response = try await self.contact.pool.connection(to: address, for: .clients)
                .call(call, timeout: .nanoseconds(attempts.deadline.since(SystemClock.now()).rawValue))
        } catch {
            try attempts.judge(error, retry: retry, at: SystemClock.now(), text: error.text(at: address))
            return nil
        }
        guard attempts.isFinal(response) else { return nil }
        if response.error.isEmpty, (200..<600).contains(response.http.status) { return response.http }
        if response.failureKind == .unavailable { return nil }
        if response.failureKind == .tooMany { throw .overloaded(leaderOnly: false) }
        throw .outcomeUnknown("\(address) has sent no usable response: \(response.error.prefix(500))")
    }

    private func failure(_ attempts: Attempts) -> ClusterError {
        let name: String = self.contact.link.name
        return attempts.mayApply
            ? .outcomeUnknown("the write in \(name) could not be confirmed")
            : .unreachableDatacenter
    }
}
