import Certificates
import ClusterAPI
import Diagnosis
import Protocol
import Raft
import Units

extension Server {
    public func compareClocks() async -> ClockComparison {
        let others: [Member] = self.currentConfiguration.allMembers.filter { $0.id != self.nodeID }
        let offsets: [String: Int64] = await withTaskGroup(of: (name: String, ahead: Int64)?.self) { group in
            for member in others { group.addTask { await self.clock(of: member).map { (member.name, $0) } } }
            var offsets: [String: Int64] = [:]
            for await case let clock? in group { offsets[clock.name] = clock.ahead }
            return offsets
        }
        return ClockComparison(own: self.identity.nodeName, others: offsets)
    }

    /// How far it is ahead, in milliseconds. Nil if the server does not answer.
    private func clock(of member: Member) async -> Int64? {
        var request: PeerRequest = .init()
        request.status = PeerStatus()
        guard let sent = await self.call(request, of: member, timeout: .seconds(2))?.status.wallTimeNs, sent > 0
        else { return nil }
        return Int64(sent / 1_000_000) &- Int64(SystemClock.wallTime() / 1_000_000)
    }
}

extension ClockComparison {
    /// The tolerated difference, in milliseconds. The mesh's certificates begin an hour before their issue, so a
    /// smaller difference harms none.
    private static let tolerance: UInt64 = 600_000

    /// - Parameter others: by name, how far the clocks of the other servers are ahead of this one's, in milliseconds.
    public init(own: String, others: [String: Int64]) {
        let clocks: [(name: String, ahead: Int64)] =
            [(own, 0)] + others.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        func differing(from time: Int64) -> [(name: String, ahead: Int64)] {
            clocks.map { ($0.name, $0.ahead - time) }.filter { $0.1.magnitude > Self.tolerance }
        }
        let wrong: [(name: String, ahead: Int64)] =
            clocks.map { differing(from: $0.ahead) }.min { $0.count < $1.count } ?? []
        let texts: [String] = wrong.map {
            // Without the time that the answer took.
            let minutes: UInt64 = ($0.ahead.magnitude + 30_000) / 60_000
            return "\($0.name) is \(Words.time(milliseconds: minutes * 60_000)) \($0.ahead > 0 ? "ahead" : "behind")"
        }
        self.init(
            difference: texts.isEmpty ? nil : texts.joined(separator: "; "),
            doubtsOwn: 2 * differing(from: 0).count >= clocks.count)
    }
}
