import AgentConfig
import HTTPAPI
import NIOCore
import WebClient

extension MetricsSource {
    /// The longest answer of Prometheus, in bytes.
    private static let longest = 8 << 20

    init(_ settings: AgentConfiguration.MetricsProxy) {
        let client = WebClient()
        self.init(paths: Set(settings.paths)) { target in
            var request = WebRequest("GET", try WebURL(settings.baseURL + target))
            for (name, value) in settings.headers.sorted(by: { $0.key < $1.key }) {
                request.headers.add(name: name, value: value)
            }
            request.timeout = .seconds(10)
            let response = try await client.send(request)
            return (response.status.code, try await response.body.collect(upTo: Self.longest))
        }
    }
}
