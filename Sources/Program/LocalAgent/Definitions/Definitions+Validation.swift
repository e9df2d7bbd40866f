import APIModel
import Units

extension CheckDefinition {
    static var expectedBodyBytesMax: Int { 256 }

    /// Nil if the check is valid. Otherwise the reason, which follows `Invalid check: ` in the error message.
    public func validate() -> String? {
        let polled = self.types.contains { $0 != .ttl && $0 != .alias }
        if self.interval > .zero && self.ttl > .zero {
            return "Interval and TTL cannot both be specified"
        }
        if polled && self.interval == .zero {
            return "Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks"
        }
        if polled && self.isAlias { return "Interval cannot be set for Alias checks" }
        if self.isAlias && self.ttl > .zero { return "TTL must be not be set for Alias checks" }
        if !polled && !self.isAlias && self.ttl == .zero { return "TTL must be > 0 for TTL checks" }
        if self.http.isEmpty, !self.expectedStatus.isEmpty || !self.expectedBody.isEmpty {
            return "ExpectedStatus and ExpectedBody are only for HTTP checks"
        }
        if self.expectedBody.utf8.count > Self.expectedBodyBytesMax {
            return "ExpectedBody can have at most \(Self.expectedBodyBytesMax) bytes"
        }
        if self.outputMaxSize < 0 { return "MaxOutputMaxSize must be positive" }
        if self.failuresBeforeWarning > self.failuresBeforeCritical {
            return "FailuresBeforeWarning can't be higher than FailuresBeforeCritical"
        }
        return nil
    }

    /// True if `status` is a valid status or "".
    public var hasValidStatus: Bool { ["", "passing", "warning", "critical"].contains(self.status) }
}

extension ServiceDefinition {
    /// Nil if the service may be registered. Otherwise the error text for status 400.
    public func validate() -> String? {
        if self.name.isEmpty { return "Missing service name" }
        if ["0.0.0.0", "::", "[::]"].contains(self.address) { return "Invalid service address" }
        if self.weightPassing < 1 || self.weightPassing > 65535 || self.weightWarning > 65535 {
            return self.invalidWeights
        }
        if let problem = self.invalidMeta { return "Invalid Service Meta: \(problem)" }
        if self.port > 65535 { return "Validation failed: Port must be between 0 and 65535" }
        if let problem = ServicePort.problem(in: self.ports, port: self.port) { return "Validation failed: \(problem)" }
        if !self.ports.isEmpty, !self.kind.isEmpty {
            return "Validation failed: a \(self.kind) can't have several Ports"
        }
        if !self.socketPath.isEmpty && self.port > 0 {
            return "Validation failed: SocketPath and Port can't both be set"
        }
        for check in self.checks {
            if let problem = check.validate() { return "Invalid check: \(problem)" }
            if !check.hasValidStatus { return "Status for checks must 'passing', 'warning', 'critical'" }
        }
        if let locality, locality.region.isEmpty, !locality.zone.isEmpty {
            return "Validation failed: zone cannot be set without region"
        }
        if let problem = self.invalidMesh { return problem }
        if let sidecar = self.sidecar.first {
            for check in sidecar.checks {
                if let problem = check.validate() { return "Invalid SidecarService: \(problem)" }
            }
        }
        return nil
    }

    private var invalidWeights: String {
        if self.weightPassing < 1 { return "Invalid Weights: Passing must be greater than 0" }
        return "Invalid Weights: DNS Weight must be between 0 and 65535"
    }

    private var invalidMeta: String? {
        MetadataLimits.problem(in: self.meta) { self.kind == "mesh-gateway" && $0 == "consul-wan-federation" }
    }
}
