import APIModel
import Units

/// A field of a check that is set, and that does nothing for this check.
public struct UnusedField: Sendable {
    fileprivate let check: String
    /// As in the API.
    public let name: String
    fileprivate let reason: String

    public var inRequest: String { "\(self.name) has no effect \(self.reason)" }

    public var inFile: String {
        let key: String = CheckDefinition.fields.first { $0.name == self.name }?.key ?? self.name
        return "check \(self.check): \(key) has no effect \(self.reason)"
    }
}

extension CheckDefinition {
    public var unusedFields: [UnusedField] {
        guard let type = self.types.first else { return [] }
        var found: [UnusedField] = []
        func note(_ fields: KeyValuePairs<String, Bool>, _ reason: String? = nil) {
            for (name, isSet) in fields where isSet {
                found.append(
                    UnusedField(check: self.effectiveID, name: name, reason: reason ?? "on \(type.rawValue) checks"))
            }
        }
        if type != .http {
            note([
                "Method": !self.method.isEmpty, "Header": !self.header.isEmpty, "Body": !self.body.isEmpty,
                "DisableRedirects": self.disableRedirects,
            ])
        }
        if type == .ttl || type == .alias {
            note([
                "Interval": self.interval > .zero, "Timeout": self.timeout > .zero,
                "SuccessBeforePassing": self.successBeforePassing > 0,
                "FailuresBeforeCritical": self.failuresBeforeCritical > 0,
            ])
        }
        note([
            "TCPUseTLS": self.tcpUseTLS && type != .tcp, "GRPCUseTLS": self.grpcUseTLS && type != .grpc,
            "DockerContainerID": !self.dockerContainerID.isEmpty && type != .docker, "Shell": !self.shell.isEmpty,
        ])
        if !self.mayUseTLS(type) {
            note(["TLSServerName": !self.tlsServerName.isEmpty, "TLSSkipVerify": self.tlsSkipVerify], "without TLS")
        }
        if self.serviceID.isEmpty {
            note(["DeregisterCriticalServiceAfter": self.deregisterCriticalServiceAfter > .zero], "without a service")
        }
        return found
    }

    private func mayUseTLS(_ type: CheckType) -> Bool {
        switch type {
        case .http: true
        case .tcp: self.tcpUseTLS
        case .grpc: self.grpcUseTLS
        case .h2ping: self.h2pingUseTLS
        case .ttl, .udp, .alias, .docker, .script, .osService: false
        }
    }
}

extension ServiceDefinition {
    /// Of its checks, and those of its sidecar.
    public var unusedFields: [UnusedField] {
        let misplaced: [UnusedField] = zip(self.checks, self.inlineChecks)
            .filter { !$0.serviceID.isEmpty && $0.serviceID != $1.serviceID }
            .map { UnusedField(check: $1.id, name: "ServiceID", reason: "within a service") }
        return misplaced + self.writtenChecks.flatMap(\.unusedFields)
    }

    /// `inlineChecks`, and those that are written for its sidecar.
    public var writtenChecks: [CheckDefinition] {
        guard var sidecar = self.sidecar.first else { return self.inlineChecks }
        if sidecar.id.isEmpty { sidecar.id = self.effectiveID + SidecarDefaults.suffix }
        return self.inlineChecks + sidecar.inlineChecks
    }
}
