import ClusterAPI
import Forwarding
import HTTPAPI
import JSON
import LocalAgent
import NIOCore
import Synchronization
import Units

/// `/v1/agent/metrics…` (see Consul's API documentation, "Agent").
struct MetricsHandlers {
    let agent: any LocalAgentAPI

    /// The time between two messages of a metrics stream. It is Consul's aggregation interval.
    private static let interval = Nanoseconds.seconds(10)

    func metrics(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let metrics = await self.collect(api)
        if self.wantsPrometheus(request) { return self.prometheus(metrics) }
        let seconds = self.seconds(api)
        return .json(request, capacity: 200 * metrics.count) { self.write(metrics, over: seconds, &$0) }
    }

    /// Sends the metrics immediately and then at each interval, one JSON object after another, until the client disconnects.
    func stream(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let request = request.withoutBody
        let isFirst = OneTime()
        var response = APIResponse()
        response.stream = BodyStream {
            if !isFirst.claim(), await !request.pause(Self.interval) { return nil }
            var writer = JSONWriter(pretty: true, capacity: 8192)
            self.write(await self.collect(api), over: self.seconds(api), &writer)
            return writer.finish()
        }
        return response
    }

    /// True for `?format=prometheus`, or if `Accept` contains one of Prometheus's types. Prometheus requests
    /// OpenMetrics first. Consul uses a wrong version of the text format (0.4.0), so both versions are accepted.
    private func wantsPrometheus(_ request: APIRequest) -> Bool {
        if request.query["format"] == "prometheus" { return true }
        return request.accept.split(separator: ",").contains { element in
            let parts = element.split(separator: ";").map { $0.trimmingSpaces.lowercased() }
            guard let type = parts.first else { return false }
            if type == "application/openmetrics-text" { return true }
            return type == "text/plain"
                && parts.dropFirst().contains { ["version=0.0.4", "version=0.4.0"].contains($0) }
        }
    }

    private func collect(_ api: HTTPAPI) async -> [Metric] {
        await self.agent.metrics() + api.metrics
    }

    /// The seconds since the start. The minimum is 1, so that rates are defined from the beginning.
    private func seconds(_ api: HTTPAPI) -> Double {
        max(1, Double(api.surroundings.now().since(api.startedAt).rawValue) / 1_000_000_000)
    }

    private func write(_ metrics: [Metric], over seconds: Double, _ writer: inout JSONWriter) {
        let now = CivilTime(secondsSince1970: HTTPDate.now)
        writer.object { writer in
            writer.field("Timestamp", "\(now.dateText) \(now.clockText) +0000 UTC")
            writer.array("Gauges", metrics.indices) { if metrics[$1].kind == .gauge { self.gauge(metrics[$1], &$0) } }
            writer.field("Points", [])
            writer.array("Counters", metrics.indices) {
                if metrics[$1].kind == .counter { self.counter(metrics[$1], over: seconds, &$0) }
            }
            writer.array("Samples", metrics.indices) {
                if metrics[$1].kind == .sample { self.sample(metrics[$1], over: seconds, &$0) }
            }
        }
    }

    private func gauge(_ metric: Metric, _ writer: inout JSONWriter) {
        writer.object {
            $0.field("Name", metric.name)
            $0.field("Value", metric.value)
            self.labels(metric, &$0)
        }
    }

    private func labels(_ metric: Metric, _ writer: inout JSONWriter) {
        writer.object("Labels") { writer in
            for label in metric.labels {
                writer.key(text: label.name)
                writer.string(label.value)
            }
        }
    }

    /// Each increment of a counter counts as one sample with the value 1. Almost all of Consul's counters work like that.
    private func counter(_ metric: Metric, over seconds: Double, _ writer: inout JSONWriter) {
        let each: Double = metric.value > 0 ? 1 : 0
        self.total(metric, (UInt64(metric.value), metric.value, each, each, each, 0), over: seconds, &writer)
    }

    /// Times are in milliseconds.
    private func sample(_ metric: Metric, over seconds: Double, _ writer: inout JSONWriter) {
        let times = metric.times
        self.total(
            metric, (times.count, times.sum, times.least, times.most, times.mean, times.deviation), over: seconds,
            &writer)
    }

    /// Uses Consul's fields, but the values cover the time since the start, while Consul's cover ten seconds. `Count`
    /// must be an integer, because Consul's clients accept no fraction.
    private func total(
        _ metric: Metric,
        _ values: (count: UInt64, sum: Double, least: Double, most: Double, mean: Double, deviation: Double),
        over seconds: Double, _ writer: inout JSONWriter
    ) {
        writer.object { writer in
            writer.field("Name", metric.name)
            writer.field("Count", values.count)
            writer.field("Rate", Self.rounded(values.sum / seconds))
            writer.field("Sum", Self.rounded(values.sum))
            writer.field("Min", Self.rounded(values.least))
            writer.field("Max", Self.rounded(values.most))
            writer.field("Mean", Self.rounded(values.mean))
            writer.field("Stddev", Self.rounded(values.deviation))
            self.labels(metric, &writer)
        }
    }

    /// Times are measured to a millionth of a millisecond.
    private static func rounded(_ value: Double) -> Double {
        (0.001..<1e9).contains(value) ? (value * 1e6).rounded() / 1e6 : value
    }

    /// The Prometheus text format, version 0.0.4. Consul's counters have no suffix. Ours have the usual one.
    private func prometheus(_ metrics: [Metric]) -> APIResponse {
        var body = ByteBuffer()
        var last = ""
        for metric in metrics {
            var name = String(metric.name.map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "_" })
            if metric.kind == .counter, !metric.name.hasPrefix("consul.") { name += "_total" }
            // Metrics with the same name are adjacent, and their type is written only once.
            if name != last { body.writeString("# TYPE \(name) \(self.type(of: metric))\n") }
            last = name
            switch metric.kind {
            case .gauge, .counter: body.writeString("\(name)\(self.braces(metric.labels)) \(metric.value)\n")
            case .sample: self.summary(name, metric, &body)
            }
        }
        return APIResponse(content: .prometheus, body: body)
    }

    private func type(of metric: Metric) -> String {
        switch metric.kind {
        case .gauge: "gauge"
        case .counter: "counter"
        case .sample: "summary"
        }
    }

    private func braces(_ labels: [Metric.Label]) -> String {
        let pairs = labels.map { "\($0.name)=\"\(self.escaped($0.value))\"" }
        return labels.isEmpty ? "" : "{" + pairs.joined(separator: ",") + "}"
    }

    /// Values can be names of services and nodes. One bad line would make Prometheus drop the whole answer.
    private func escaped(_ value: String) -> String {
        var text = ""
        for scalar in value.unicodeScalars {
            if scalar == "\\" || scalar == "\"" || scalar == "\n" { text += "\\" }
            text.unicodeScalars.append(scalar == "\n" ? "n" : scalar)
        }
        return text
    }

    private func summary(_ name: String, _ metric: Metric, _ body: inout ByteBuffer) {
        for share in [0.5, 0.9, 0.99] {
            let time = metric.times.quantile(share)
            let labels = self.braces(metric.labels + [.init("quantile", "\(share)")])
            body.writeString("\(name)\(labels) \(time.isNaN ? "NaN" : "\(time)")\n")
        }
        let labels = self.braces(metric.labels)
        body.writeString("\(name)_sum\(labels) \(metric.times.sum)\n")
        body.writeString("\(name)_count\(labels) \(metric.times.count)\n")
    }
}

/// Returns true only for the first call.
private final class OneTime: Sendable {
    private let isTaken = Atomic(false)
    func claim() -> Bool { !self.isTaken.exchange(true, ordering: .relaxed) }
}
