import HCL
import JSON
import MeshPolicy
import Terminal
import Units

/// A service at a listener of an ingress gateway, as the flags of `connect expose` describe it.
struct ExposedService {
    typealias Fields = [String: JSONValue]

    let gateway: String
    let service: String
    let port: Int
    let spoken: ServiceProtocol
    let hosts: [String]

    init(gateway: String, service: String, port: Int?, spoken: String, hosts: [String]) throws {
        self.service = try Self.name(service, flag: "service")
        self.gateway = try Self.name(gateway, flag: "ingress-gateway")
        guard self.gateway != "*" else {
            throw CommandFailure("invalid value \"\(gateway)\" for flag -ingress-gateway: name one gateway")
        }
        guard let port else {
            throw CommandFailure("-port is missing: give the port at which the gateway should listen")
        }
        guard (1...65_535).contains(port) else {
            throw CommandFailure("invalid value \"\(port)\" for flag -port: must be from 1 to 65535")
        }
        guard let known = ServiceProtocol(rawValue: spoken.asciiLowercased) else {
            throw CommandFailure("invalid value \"\(spoken)\" for flag -protocol: write tcp, http, http2 or grpc")
        }
        guard known.isHTTP || hosts.isEmpty else {
            throw CommandFailure("-host needs -protocol http, http2 or grpc: a TCP listener sees no host names")
        }
        (self.port, self.spoken, self.hosts) = (port, known, hosts)
        try self.checkIntention()
    }

    /// Reads `name`, `namespace/name` or `partition/namespace/name`.
    private static func name(_ text: String, flag: String) throws -> String {
        let parts: [Substring] = text.split(separator: "/", omittingEmptySubsequences: false)
        guard let name = parts.last, !name.isEmpty else {
            throw CommandFailure("-\(flag) is missing: give the name that it has in the catalog")
        }
        guard parts.count <= 3, parts.dropLast().allSatisfy({ $0 == "default" }) else {
            throw CommandFailure(
                "invalid value \"\(text)\" for flag -\(flag): the only namespace and partition is default; write the name alone"
            )
        }
        return String(name)
    }

    /// The intention is written last. The servers would refuse its names only after the gateway has changed.
    private func checkIntention() throws {
        let source: Fields = ["Name": .string(self.gateway), "Action": .string("allow")]
        let entry: Fields = [
            "Kind": .string(ConfigEntry.Kind.serviceIntentions.rawValue), "Name": .string(self.service),
            "Sources": .array([JSONValue(source)]),
        ]
        do throws(ConfigEntryError) {
            _ = try ConfigEntry(reading: HCLValue(json: JSONValue(entry)))
        } catch {
            throw CommandFailure(
                "Check -ingress-gateway and -service: no intention can have these names: \(error.text)")
        }
    }

    /// The gateway's entry with this service. If the listener has the service already, only its hosts change.
    /// - Parameter stored: as the API shows it; empty for a gateway without an entry.
    func added(to stored: Fields) throws -> Fields {
        var entry: Fields = stored.filter { $0.key != "CreateIndex" && $0.key != "ModifyIndex" }
        if entry.isEmpty {
            entry = ["Kind": .string(ConfigEntry.Kind.ingressGateway.rawValue), "Name": .string(self.gateway)]
        }
        var listeners: [Fields] = entry["Listeners"]?.elements.map(\.fields) ?? []
        let place: Int = listeners.firstIndex { $0["Port"]?.integer == Int64(self.port) } ?? listeners.count
        if place == listeners.count {
            listeners.append(["Port": .number("\(self.port)"), "Protocol": .string(self.spoken.rawValue)])
        }
        listeners[place]["Services"] = .array(try self.services(of: listeners[place]).map { JSONValue($0) })
        entry["Listeners"] = .array(listeners.map { JSONValue($0) })
        return entry
    }

    private func services(of listener: Fields) throws -> [Fields] {
        let subject: String = "The listener of \(self.gateway) at port \(self.port)"
        let present: ServiceProtocol =
            ServiceProtocol(rawValue: listener["Protocol"]?.text?.asciiLowercased ?? "") ?? .tcp
        guard present == self.spoken else {
            throw CommandFailure(
                "\(subject) has a conflicting protocol: give -protocol \(present.rawValue), or choose another -port")
        }
        var services: [Fields] = listener["Services"]?.elements.map(\.fields) ?? []
        let wanted: String = self.service.asciiLowercased
        let place: Int = services.firstIndex { $0["Name"]?.text?.asciiLowercased == wanted } ?? services.count
        if place == services.count {
            if !present.isHTTP, let other = services.first?["Name"]?.text {
                throw CommandFailure(
                    "\(subject) leads to \(other), and a TCP listener has one service: choose another -port")
            }
            services.append(["Name": .string(self.service)])
        }
        services[place]["Hosts"] = self.hosts.isEmpty ? nil : JSONValue.array(self.hosts.map { .string($0) })
        return services
    }
}
