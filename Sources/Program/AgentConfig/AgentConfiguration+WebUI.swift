import HTTPAPI
import Units

extension AgentConfiguration {
    /// The web interface: `ui_config`, and the older keys `ui` and `ui_content_path`.
    mutating func readWebUI(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        guard reader.flag("ui_config.enabled") ?? reader.flag("ui") ?? self.development else { return }
        var settings = WebUISettings()
        for key in ["ui_config.content_path", "ui_content_path"] {
            guard let text = reader.text(key) else { continue }
            settings.contentPath = try Self.contentPath(text, key)
            break
        }
        let key = "ui_config.dashboard_url_templates"
        for (name, address) in reader.textMap(key).sorted(by: { $0.key < $1.key }) {
            guard address.hasPrefix("https://") || address.hasPrefix("http://") else {
                throw .invalid(key: key, why: "\(name) must be an http or https URL, not \(address)", place: nil)
            }
            if name == "service" {
                settings.serviceDashboard = address
            } else {
                self.warnings.append("\(key).\(name) has no effect: only service has dashboards")
            }
        }
        self.webUI = settings
        self.metricsProxy = try Self.metricsProxy(reader)
        let headers: String = "ui_config.metrics_proxy.add_headers"
        if let written = reader.tree.value(at: headers), written != .list([]), reader.objects(headers).isEmpty {
            self.warnings.append("\(headers) has no effect: it must be a list of objects with name and value")
        }
    }

    private static func metricsProxy(_ reader: ConfigurationReader) throws(AgentConfigurationError) -> MetricsProxy? {
        let key = "ui_config.metrics_proxy"
        if let provider = reader.text("ui_config.metrics_provider"), provider != "prometheus" {
            throw .invalid(
                key: "ui_config.metrics_provider", why: "can only be prometheus, not \(provider)", place: nil)
        }
        guard let url = reader.text("\(key).base_url") else { return nil }
        guard url.hasPrefix("https://") || url.hasPrefix("http://") else {
            throw .invalid(key: "\(key).base_url", why: "must be an http or https URL, not \(url)", place: nil)
        }
        let paths = reader.texts("\(key).path_allowlist")
        var headers: [String: String] = [:]
        for header in reader.objects("\(key).add_headers") {
            guard let name = header["name"], let value = header["value"] else {
                throw .invalid(key: "\(key).add_headers", why: "needs a name and a value for each header", place: nil)
            }
            headers[name] = value
        }
        return MetricsProxy(
            baseURL: url.hasSuffix("/") ? String(url.dropLast()) : url,
            paths: paths.isEmpty ? ["/api/v1/query", "/api/v1/query_range"] : paths, headers: headers)
    }

    /// The path with a slash at both ends.
    private static func contentPath(_ text: String, _ key: String) throws(AgentConfigurationError) -> String {
        let parts = text.split(separator: "/")
        guard parts.allSatisfy(\.isLabelText) else {
            throw .invalid(key: key, why: "can only have letters, digits, -, _ and /, not \(text)", place: nil)
        }
        if parts.first == "v1" { throw .invalid(key: key, why: "can't begin with /v1: the API is there", place: nil) }
        return parts.isEmpty ? "/" : "/" + parts.joined(separator: "/") + "/"
    }
}

extension ConfigurationKeys {
    static let webUI: [ConfigurationKey] = [
        .used(
            "ui_config.enabled", .flag, default: "false; with `-dev`: true",
            "serve the [web interface](../guides/ui.md)",
            flags: ["ui": "serve the web interface; on by default with -dev"]),
        .used(
            "ui_config.content_path", .text, default: "`/ui/`", "path of the web interface",
            flags: ["ui-content-path": "path of the web interface, /ui/ by default"]),
        .used(
            "ui_config.dashboard_url_templates", .textMap,
            "`service`: address of a dashboard for one service, with `{{Service.Name}}` and `{{Datacenter}}`"),
        .used(
            "ui_config.metrics_proxy.base_url", .text,
            "address of the Prometheus from which the web interface has requests and failures"),
        .used(
            "ui_config.metrics_proxy.path_allowlist", .texts, default: "`/api/v1/query`, `/api/v1/query_range`",
            "paths below it that may be requested"),
        .used(
            "ui_config.metrics_proxy.add_headers", .any,
            "headers for these requests: a list of objects with `name` and `value`"),
        .used("ui_config.metrics_provider", .text, default: "`prometheus`", "can only be `prometheus`"),
        .used("ui", .flag, "the same as `ui_config.enabled`"),
        .used("ui_content_path", .text, "the same as `ui_config.content_path`"),
    ]
}
