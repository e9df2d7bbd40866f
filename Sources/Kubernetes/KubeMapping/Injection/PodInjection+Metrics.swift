import JSON

extension PodInjection {
    /// These need `enable-metrics`.
    static let metricsAnnotations: [String] = [
        "enable-metrics-merging", "prometheus-scrape-port", "prometheus-scrape-path", "service-metrics-port",
        "service-metrics-path",
    ]

    /// Call this after the ports and the exclusions were read.
    mutating func readMetrics() throws(PodRefusal) {
        guard try self.flag("enable-metrics") == true else { return }
        var metrics = SidecarPlan.Metrics()
        metrics.port = try self.port("prometheus-scrape-port") ?? metrics.port
        metrics.path = try self.path("prometheus-scrape-path") ?? metrics.path
        let taken: [Int] = Self.numbers(self.ports) + self.plan.upstreams.map(\.port) + [self.plan.port]
        if taken.contains(metrics.port) {
            throw PodRefusal(
                "the pod uses the port \(metrics.port) itself. Choose another in \(Annotation.prefix)prometheus-scrape-port"
            )
        }
        if try self.flag("enable-metrics-merging") == true {
            metrics.applicationPort = try self.port("service-metrics-port") ?? self.plan.port
            metrics.applicationPath = try self.path("service-metrics-path") ?? metrics.applicationPath
            if [0, metrics.port].contains(metrics.applicationPort) {
                throw PodRefusal(
                    "enable-metrics-merging needs the application's \(Annotation.prefix)service-metrics-port")
            }
        } else {
            for name: String in ["service-metrics-port", "service-metrics-path"]
            where self.meta.annotations[name] != nil {
                self.warnings.append("\(Annotation.prefix)\(name) has no effect without enable-metrics-merging")
            }
        }
        self.plan.metrics = metrics
        if self.plan.isTransparent { self.plan.excludedInboundPorts.append(metrics.port) }
    }

    /// Adds the annotations by which Prometheus usually finds pods. The pod's own stay unless our page has its metrics.
    func announcingMetrics(_ annotations: JSONValue) -> JSONValue {
        guard let metrics: SidecarPlan.Metrics = self.plan.metrics else { return annotations }
        if metrics.applicationPort == 0, !annotations["prometheus.io/port"].isNull { return annotations }
        var result: JSONValue = annotations
        for (name, value) in [("scrape", "true"), ("port", String(metrics.port)), ("path", metrics.path)] {
            result = Manifest.setting("prometheus.io/" + name, to: .string(value), in: result)
        }
        return result
    }

    private func port(_ annotation: String) throws(PodRefusal) -> Int? {
        guard let text: String = self.meta.annotations[annotation] else { return nil }
        let port: Int = try self.resolve(text, in: annotation)
        if self.isOfSidecar(port) || self.plan.upstreams.contains(where: { $0.port == port }) {
            throw PodRefusal(annotation: annotation, text, "is a port of the sidecar")
        }
        return port
    }

    private func path(_ annotation: String) throws(PodRefusal) -> String? {
        guard let text: String = self.meta.annotations[annotation] else { return nil }
        guard text.hasPrefix("/"), text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
            throw PodRefusal(annotation: annotation, text, "must be a path such as /metrics")
        }
        return text
    }
}
