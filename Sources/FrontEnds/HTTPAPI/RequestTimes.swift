import ClusterAPI
import LocalAgent
import Synchronization
import Units

/// The durations of requests by method and route, for Consul's metric `consul.api.http`.
public final class RequestTimes: Sendable {
    /// By the route's number. Each is created at the route's first request, because quantiles need some memory.
    private let times: Mutex<[TimeSamples?]>
    private let labels: [[Metric.Label]]

    init(_ routes: RouteTable) {
        self.labels = routes.labels
        self.times = Mutex(Array(repeating: nil, count: routes.labels.count))
    }

    func note(_ route: Int, since began: Instant, until now: Instant) {
        let samples = self.times.withLock { times in
            if let samples = times[route] { return samples }
            let samples = TimeSamples()
            times[route] = samples
            return samples
        }
        samples.add(since: began, until: now)
    }

    public var metrics: [Metric] {
        let times = self.times.withLock { $0 }
        return zip(self.labels, times).compactMap { labels, samples in
            samples.map { Metric(name: "consul.api.http", $0.summary, labels: labels) }
        }
    }
}
