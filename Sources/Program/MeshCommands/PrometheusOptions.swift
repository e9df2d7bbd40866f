import ArgumentParser
import Terminal

/// The flags of `connect envoy` for the address `envoy_prometheus_bind_addr`.
public struct PrometheusOptions: ParsableArguments {
    @Option(
        name: .customLong("prometheus-scrape-path"),
        help: .init("Path of the metrics at envoy_prometheus_bind_addr; /metrics by default.", valueName: "path"))
    var path = ""
    @Option(
        name: .customLong("prometheus-backend-port"),
        help: .init("Local port whose metrics are served there, instead of Envoy's own.", valueName: "port"))
    var backendPort = ""
    @Option(
        name: .customLong("prometheus-cert-file"),
        help: .init("PEM file with a certificate, to serve the metrics over TLS.", valueName: "file"))
    var certificate = ""
    @Option(name: .customLong("prometheus-key-file"), help: .init("PEM file with its key.", valueName: "file"))
    var key = ""
    @Option(
        name: .customLong("prometheus-ca-file"),
        help: .init("PEM file with the CA for clients that show a certificate there.", valueName: "file"))
    var caFile = ""
    @Option(name: .customLong("prometheus-ca-path"), help: .init("Directory with such files.", valueName: "directory"))
    var caPath = ""

    public init() {}

    /// The flags that were given.
    var given: [String] {
        [
            ("scrape-path", self.path), ("backend-port", self.backendPort), ("cert-file", self.certificate),
            ("key-file", self.key), ("ca-file", self.caFile), ("ca-path", self.caPath),
        ].filter { !$0.1.isEmpty }.map { "-prometheus-\($0.0)" }
    }

    public func metrics() throws -> EnvoyBootstrap.Metrics {
        var metrics = EnvoyBootstrap.Metrics()
        if !self.path.isEmpty {
            guard self.path.hasPrefix("/") else {
                throw CommandFailure(
                    "invalid value \"\(self.path)\" for flag -prometheus-scrape-path: must begin with /")
            }
            metrics.path = self.path
        }
        if !self.backendPort.isEmpty {
            guard let port = UInt16(self.backendPort), port > 0 else {
                throw CommandFailure(
                    "invalid value \"\(self.backendPort)\" for flag -prometheus-backend-port: must be from 1 to 65535")
            }
            metrics.backendPort = Int(port)
        }
        let files = AuthorityFiles(file: self.caFile, folder: self.caPath)
        if files == nil, self.certificate.isEmpty, self.key.isEmpty { return metrics }
        guard let files, !self.certificate.isEmpty, !self.key.isEmpty else {
            throw CommandFailure(
                "Error! Metrics over TLS need all of -prometheus-cert-file, -prometheus-key-file, and "
                    + "-prometheus-ca-file or -prometheus-ca-path")
        }
        // Envoy reads files itself: with -bootstrap they may exist only where it runs. It can't read a folder.
        let authority = self.caFile.isEmpty ? ["inline_string": try files.text()] : ["filename": self.caFile]
        metrics.tls = .init(certificateFile: self.certificate, keyFile: self.key, authority: authority)
        return metrics
    }
}
