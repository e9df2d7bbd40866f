import Calls
import EnvoyMetrics
import GRPC

/// Envoy's metrics service. Each proxy reports its counters over one stream, and the agent counts who calls whom.
struct MetricsService: Sendable {
    let configurations: ProxyConfigurations
    let tally: CallTally

    var methods: [String: GRPCServer.Handler] {
        [
            "/envoy.service.metrics.v3.MetricsService/StreamMetrics": { call throws(GRPCError) in
                try await self.serve(call)
            }
        ]
    }

    private func serve(_ call: ServerCall) async throws(GRPCError) {
        var proxy: String?
        var last: MetricsMessage?
        defer { if let proxy, last != nil { self.tally.end(proxy) } }
        let token = call.metadata("x-consul-token") ?? ""
        while let bytes = try await call.next() {
            guard let message = MetricsMessage(bytes) else {
                throw .status(.invalidArgument, "this is no report of metrics")
            }
            // Most reports of most proxies count no call.
            if message.isQuiet, last?.isQuiet == true, last?.runsWasm == message.runsWasm, self.tally.hears(proxy ?? "")
            {
                continue
            }
            proxy = message.proxy ?? proxy
            guard let proxy else {
                throw .status(.invalidArgument, "the first message does not contain the proxy's id")
            }
            guard await self.configurations.report(message, of: proxy, token: token, isFirst: last == nil) else {
                throw .status(.permissionDenied, "this token can't report for the proxy \"\(proxy)\"")
            }
            last = message
        }
    }
}
