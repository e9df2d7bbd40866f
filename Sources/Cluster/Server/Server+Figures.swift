import ClusterAPI
import NodeParts
import Protocol
import Synchronization
import Transport
import Units

/// The durations of writes, minute by minute.
struct WriteHistory {
    private static let minutes = 60
    private var times: [Double?] = []
    private var seconds = 0

    /// Must be called once a second.
    mutating func tick(_ lastMinute: @autoclosure () -> Double) {
        self.seconds += 1
        if self.seconds % 60 != 0 { return }
        self.times.append(Self.known(lastMinute()))
        if self.times.count > Self.minutes { self.times.removeFirst() }
    }

    /// The finished minutes, and the last 60 seconds.
    func all(_ lastMinute: Double) -> [Double?] { self.times + [Self.known(lastMinute)] }

    private static func known(_ time: Double) -> Double? { time.isNaN ? nil : time }
}

extension Server {
    public func figures() async -> ServerFigures? {
        let lastMinute = self.storageTimes.quantile(0.99)
        return ServerFigures(
            writeTimes: self.writeHistory.withLock { $0.all(lastMinute) }, storedBytes: await self.storedBytes(),
            certificateExpiry: self.certificateExpiry)
    }

    public func ask(
        _ http: PeerHTTPRequest, ofServerAt address: String, timeout: Nanoseconds
    ) async -> PeerHTTPResponse? {
        var request = PeerRequest()
        request.http = http
        request.timeoutMs = UInt32(clamping: timeout.rawValue / 1_000_000)
        let response = await self.pool.ask(request, of: address, timeout: timeout)
        guard case .http(let answer)? = response?.kind else { return nil }
        return answer
    }
}
