import NIOCore

/// The settings of the web interface (`ui_config`).
public struct WebUISettings: Sendable, Equatable {
    /// Begins and ends with a slash.
    public var contentPath = "/ui/"
    /// The address of a dashboard for one service, with placeholders such as `{{Service.Name}}`. "" if there is none.
    public var serviceDashboard = ""
    public init() {}
}

/// The Prometheus that the web interface may ask (`ui_config.metrics_proxy`).
public struct MetricsSource: Sendable {
    /// Paths below the base URL that may be asked.
    public var paths: Set<String>
    /// Asks for a path with its query. Returns the status and the body.
    public var ask: @Sendable (String) async throws -> (status: Int, body: ByteBuffer)

    public init(
        paths: Set<String>, ask: @escaping @Sendable (String) async throws -> (status: Int, body: ByteBuffer)
    ) {
        self.paths = paths
        self.ask = ask
    }
}
