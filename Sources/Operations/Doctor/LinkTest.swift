import Certificates
import ClusterAPI
import Diagnosis
import Protocol
import Transport
import Units

/// Calls another server a few times, over the connection that Raft uses.
struct LinkTest {
    private static let calls: Int = 40
    /// The time for all calls, and for the first three.
    private static let (usualTime, longestTime): (Nanoseconds, Nanoseconds) = (.seconds(1), .seconds(2))

    let server: any ExaminedServer
    let member: ServerStatus.Member

    /// Takes at most 2.4 s.
    func run() async -> LinkFacts {
        var link: LinkFacts = .init(to: self.member.id)
        let began: Instant = SystemClock.now()
        do throws(TransportError) {
            let connection: PeerConnection = try self.server.connection(to: self.member.address)
            let lost: Int? = await connection.lostPackets()
            await self.call(over: connection, since: began, &link)
            if let lost, let after = await connection.lostPackets() { link.lostPackets = max(0, after - lost) }
        } catch {
            link.failure = CallFailure(error)
        }
        link.callsBack = self.server.lastCall(from: self.member.id).map { $0 > began + .milliseconds(100) } ?? false
        if link.answered > 0 { await self.askStatus(until: began + Self.longestTime + .milliseconds(400), &link) }
        return link
    }

    private func call(over connection: PeerConnection, since began: Instant, _ link: inout LinkFacts) async {
        // The server ignores the token. It fills several packets, because some networks lose only large ones.
        var request: PeerRequest = DoctorQuestions.status
        request.token = String(repeating: "-", count: 4_096)
        var isBroken: Bool = false
        var times: [UInt64] = []
        defer { link.pauses = times.count { $0 >= link.fastest + 200 } }
        while link.answered < Self.calls {
            let sent: Instant = SystemClock.now()
            guard sent < began + (link.answered < 3 ? Self.longestTime : Self.usualTime) else { return }
            do throws(TransportError) {
                let rest: UInt64 = (began + Self.longestTime).since(sent).inMilliseconds
                _ = try await connection.call(request, timeout: .milliseconds(rest))
                if let other = connection.remote?.identity, other.nodeID.uuid != self.member.id {
                    link.failure = CallFailure(
                        "another server with the name \(other.name) has its address", mismatch: .replaced)
                    return
                }
                let time: UInt64 = SystemClock.now().since(sent).inMilliseconds
                link.fastest = link.answered == 0 ? time : min(link.fastest, time)
                link.answered += 1
                times.append(time)
                if isBroken { link.breaks += 1 }
                isBroken = false
            } catch {
                if case .timedOut = error, link.failure != nil { return }
                link.failure = CallFailure(error)
                isBroken = link.answered > 0
                try? await Task.sleep(nanoseconds: 20_000_000)
            }
        }
    }

    private func askStatus(until end: Instant, _ link: inout LinkFacts) async {
        let (sent, before): (Instant, Int64) = (SystemClock.now(), SystemClock.wallMilliseconds)
        let response: PeerResponse? = try? await self.server.call(
            DoctorQuestions.standing, at: self.member.address, timeout: end.since(sent))
        let after: Int64 = before + Int64(clamping: SystemClock.now().since(sent).inMilliseconds)
        link.standing = response.flatMap { MeshWire.decode(ServerAnswer.self, $0.http.body) }?.standing
        // The other server has read its clock at some time during the call.
        link.clock = link.standing.map { $0.wallTime &- min(max($0.wallTime, before), after) }
    }
}
