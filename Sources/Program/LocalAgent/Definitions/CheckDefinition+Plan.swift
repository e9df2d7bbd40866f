import APIModel
import HealthChecks
import Units

// Converts check definitions into plans for the check runner.
extension CheckDefinition {
    /// How many bytes of the output are kept.
    func outputLimit(_ settings: LocalAgentSettings) -> Int {
        self.outputMaxSize <= 0
            ? settings.checkOutputLimit : min(Int(self.outputMaxSize), settings.checkOutputLimit)
    }

    /// The plan for the check runner. Nil for checks that are not polled: TTL checks, alias checks and maintenance.
    /// - Throws: `invalid` with the text for the user, if the target is malformed or the check has several types.
    public func polledPlan(_ settings: LocalAgentSettings) throws(LocalAgentError) -> CheckPlan? {
        let types = self.types
        if types.count > 1 {
            throw .invalid(
                "Invalid check: only one of HTTP, TCP, TTL and the other types may be given, "
                    + "not \(types.map(\.rawValue).joined(separator: " and "))")
        }
        if Maintenance.isMaintenance(checkID: self.id) { return nil }
        guard let type = types.first, let probe = try self.probe(type, settings) else { return nil }
        return CheckPlan(
            id: self.effectiveID, kind: .probe(probe), interval: self.interval, timeout: self.timeout,
            outputLimit: self.outputLimit(settings), successBeforePassing: self.successBeforePassing,
            failuresBeforeWarning: self.failuresBeforeWarning, failuresBeforeCritical: self.failuresBeforeCritical)
    }

    /// The one place that says what each type of check runs.
    private func probe(_ type: CheckType, _ settings: LocalAgentSettings) throws(LocalAgentError) -> (any Probe)? {
        switch type {
        case .http: return try self.httpProbe(settings)
        case .tcp:
            let probe = TCPProbe(self.tcp, tls: self.tcpUseTLS ? self.tls(settings) : nil)
            return try Self.known(probe, "TCP must be host:port", self.tcp)
        case .udp: return UDPProbe(try Self.known(HostPort(self.udp), "UDP must be host:port", self.udp))
        case .grpc:
            let probe = GRPCProbe(self.grpc, tls: self.grpcUseTLS ? self.tls(settings) : nil)
            return try Self.known(probe, "GRPC must be host:port or host:port/service", self.grpc)
        case .h2ping:
            let address = try Self.known(HostPort(self.h2ping), "H2PING must be host:port", self.h2ping)
            return H2PingProbe(address: address, tls: self.h2pingUseTLS ? self.tls(settings) : nil)
        case .script: return ScriptProbe(arguments: self.args)
        case .docker:
            return DockerProbe(container: self.dockerContainerID, arguments: self.args, engine: settings.dockerEngine)
        case .osService: return OSServiceProbe(unit: self.osService)
        case .ttl, .alias: return nil
        }
    }

    private func tls(_ settings: LocalAgentSettings) -> ProbeTLS {
        ProbeTLS(
            serverName: self.tlsServerName.isEmpty ? nil : self.tlsServerName, skipVerify: self.tlsSkipVerify,
            credentials: settings.probeCredentials)
    }

    private static func known<Target>(
        _ target: Target?, _ rule: String, _ written: String
    ) throws(LocalAgentError) -> Target {
        guard let target else { throw .invalid("Invalid check: \(rule), not \"\(written)\"") }
        return target
    }

    private func httpProbe(_ settings: LocalAgentSettings) throws(LocalAgentError) -> HTTPProbe {
        let lowered = self.http.lowercased()
        guard lowered.hasPrefix("http://") || lowered.hasPrefix("https://") else {
            throw .invalid(
                "Invalid check: HTTP must be an http:// or https:// URL, not \"\(HTTPProbe.shown(self.http))\"")
        }
        let method = self.method.isEmpty ? "GET" : self.method.uppercased()
        guard method.utf8.allSatisfy({ $0 >= UInt8(ascii: "A") && $0 <= UInt8(ascii: "Z") }) else {
            throw .invalid("Invalid check: \"\(self.method)\" is not an HTTP method")
        }
        let expectation: HTTPExpectation = try Self.known(
            HTTPExpectation(statuses: self.expectedStatus, text: self.expectedBody),
            "ExpectedStatus must be statuses and ranges such as 200,300-399", self.expectedStatus)
        return HTTPProbe(
            url: self.http, method: method,
            headers: self.header.map { HTTPProbe.Header(name: $0.name, values: $0.values) }, body: self.body,
            followsRedirects: !self.disableRedirects, tls: self.tls(settings), expectation: expectation)
    }
}
