import Statsd

extension ConfigurationKeys {
    private static let noCirconus: String = "use `statsd_address`, `dogstatsd_addr` or `/v1/agent/metrics`"

    static let telemetry: [ConfigurationKey] =
        [
            .used(
                "telemetry.statsd_address", .text(\.telemetry.statsd),
                "`host:port` of a statsd collector: [Metrics](metrics.md#statsd-and-dogstatsd)"),
            .used(
                "telemetry.dogstatsd_addr", .text(\.telemetry.dogstatsd),
                "`host:port` or `unix:///path` of a DogStatsD collector"),
            .used("telemetry.dogstatsd_tags", .texts(\.telemetry.tags), "`name:value`, for all metrics of DogStatsD"),
            .used(
                "telemetry.metrics_prefix", .text(\.telemetry.prefix), default: "`consul`",
                "replaces `consul` in the names that collectors get"),
            .used(
                "telemetry.disable_hostname", .flag(\.telemetry.omitsHostName), default: "false",
                "leave the host's name out of statsd's gauges"),
            .live(
                "telemetry.prefix_filter", .texts(\.telemetry.filters),
                "beginnings of names: `+consul.raft` sends these metrics, `-consul.raft` does not. The longest one counts"
            ),
            .used(
                "telemetry.filter_default", .flag(\.telemetry.allowsByDefault), default: "true",
                "send the metrics that no filter names"),
            .ignored("telemetry.prometheus_retention_time", "`/v1/agent/metrics?format=prometheus` is always on"),
            .ignored("telemetry.retry_failed_connection", "a collector that is away is always tried again"),
            .ignored("telemetry.enable_host_metrics", "use a node exporter; the metrics of the disk are always on"),
            .ignored("telemetry.certificate", "the metrics of certificates are always on"),
            .ignored("telemetry.certificate_expiry", "the metrics of certificates are always on"),
            .ignored("telemetry.disable_per_tenancy_usage_metrics", enterprise),
            .ignored("telemetry.statsite_address", statsite), .ignored("statsite_addr", statsite),
        ]
            + """
            api_app api_token api_url broker_id broker_select_tag check_display_name check_force_metric_activation check_id \
            check_instance_id check_search_tag check_tags submission_interval submission_url
            """.split(separator: " ").map { .ignored("telemetry.circonus_\($0)", noCirconus) }

    private static let statsite: String = "statsite accepts UDP, too: use `telemetry.statsd_address`"
}

extension AgentConfiguration {
    var telemetryRemarks: [String] {
        self.telemetry.filters.enumerated().filter { !$1.hasPrefix("+") && !$1.hasPrefix("-") }.map {
            "telemetry.prefix_filter[\($0.offset)] has no effect: begin it with + or -"
        }
    }
}
