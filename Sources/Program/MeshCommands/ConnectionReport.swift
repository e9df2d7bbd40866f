import MeshPolicy
import SidecarProxy

/// What `connect explain` has found out. Its names are those of the output with `-format=json`.
public struct ConnectionReport: Codable, Sendable {
    public struct Request: Codable, Sendable {
        public var Method: String
        public var Path: String
    }

    public struct Route: Codable, Sendable {
        /// Counted from 1.
        public var Place: Int
        public var Count: Int
        public var Match: String
    }

    public struct Instance: Codable, Sendable {
        /// "" for an address in a `Destination`.
        public var Node: String
        public var Address: String
    }

    public struct Gateway: Codable, Sendable {
        public var Service: String
        public var Node: String
        public var Address: String
    }

    public struct Target: Codable, Sendable {
        public var Service: String
        public var Subset: String
        public var Datacenter: String
        public var Filter: String
        /// The healthy instances that fit the filter.
        public var Instances: [Instance]
        /// The terminating gateways that lead to some of them. Nil if all are in the mesh.
        public var Gateways: [Gateway]?
        /// Why there are none. "" if there are some.
        public var Problem: String
        /// Why they may still be out of reach. Nil if there is no such reason.
        public var Doubts: [String]?
        /// True if `Datacenter` is not the agent's own. Otherwise nil.
        public var Remote: Bool?
        /// For the service of a peer. `Datacenter` is then "", and `Instances` are the peer's mesh gateways.
        public var Peer: String?
        /// True if its datacenter or peer does not respond. Otherwise nil.
        public var Silent: Bool?
    }

    public struct Branch: Codable, Sendable {
        /// In percent.
        public var Share: Double
        /// The path that the service gets. Nil for a connection.
        public var Path: String?
        /// The targets that were looked at: up to the first with an instance.
        public var Targets: [Target]
        /// Nil if no target has an instance, or if a peer decides.
        public var Allowed: Bool?
        public var Reason: String
        /// What else stops a call from a peer. Nil if nothing does.
        public var Obstacles: [String]?

        /// False if the call is known to fail.
        public var works: Bool {
            guard self.Obstacles == nil, let target = self.Targets.last, !target.Instances.isEmpty else { return false }
            return self.Allowed ?? (target.Peer != nil)
        }
    }

    public var Source: String
    public var Destination: String
    public var `Protocol`: String
    /// Nil for a connection.
    public var Request: Request?
    public var Route: Route?
    public var Ways: [Branch]
    /// Other possible reasons for a failure. The catalog does not show for sure whether they apply.
    public var Notes: [String]
    /// Why the result could not be determined. Nil if it could.
    public var Doubts: [String]?
    /// True if every request is known to get through.
    public var Works: Bool
    /// The real calls on these ways that keep failing.
    public var Failing: [String]?
}

extension ConnectionReport {
    /// The share of requests that fail, in percent.
    private var failing: Double { self.Ways.filter { !$0.works }.map(\.Share).reduce(0, +) }

    public var text: String {
        let what = self.Request.map { "\($0.Method) \($0.Path)" } ?? "A connection"
        var lines = ["\(what) from \(self.Source) to \(self.Destination), protocol \(self.Protocol)"]
        if let route = self.Route { lines.append("Route \(route.Place) of \(route.Count): \(route.Match)") }
        for branch in self.Ways { lines += branch.lines(isOnly: self.Ways.count == 1) }
        lines += self.Notes.map { "Note: \($0)" }
        lines += (self.Doubts ?? []).map { "Not certain: \($0)" }
        lines += (self.Failing ?? []).map { "Failing now: \($0)" }
        lines.append(self.result)
        return lines.joined(separator: "\n")
    }

    private var result: String {
        if self.Doubts != nil { return "Result: it could not be determined." }
        if self.Works { return "Result: it gets through." }
        if self.Failing != nil, self.failing == 0 {
            return "Result: the configuration lets it through, but real calls fail."
        }
        if self.Ways.allSatisfy({ !$0.works }) { return "Result: it fails." }
        return "Result: \(Self.percent(self.failing)) of these requests fail."
    }

    fileprivate static func percent(_ share: Double) -> String {
        let hundredths = Int((share * 100).rounded())
        let text = hundredths % 100 == 0 ? "\(hundredths / 100)" : "\(Double(hundredths) / 100)"
        return "\(text) %"
    }
}

extension ConnectionReport.Branch {
    fileprivate func lines(isOnly: Bool) -> [String] {
        var lines: [String] = []
        for (place, target) in self.Targets.enumerated() {
            let beginning =
                place > 0 ? "  Failover to " : isOnly ? "To " : "\(ConnectionReport.percent(self.Share)) to "
            lines.append("\(beginning)\(target.name): \(target.state)")
            for gateway in (target.Gateways ?? []).prefix(3) {
                lines.append(
                    "  Through the terminating gateway \(gateway.Service), \(gateway.Address) on \(gateway.Node)")
            }
        }
        if let path = self.Path { lines.append("  The service gets the path \(path)") }
        for obstacle in self.Obstacles ?? [] { lines.append("  Stopped: \(obstacle)") }
        if let isAllowed = self.Allowed {
            lines.append("  \(isAllowed ? "Allowed" : "Denied")" + (self.Reason.isEmpty ? "" : ": \(self.Reason)"))
        }
        return lines
    }
}

extension ConnectionReport.Target {
    fileprivate var name: String {
        var text = self.Service
        if self.Remote == true { text += " in \(self.Datacenter)" }
        if let peer = self.Peer { text += " at the peer \(peer)" }
        if !self.Subset.isEmpty { text += ", subset \(self.Subset)" }
        if !self.Filter.isEmpty { text += " (\(self.Filter))" }
        return text
    }

    fileprivate var state: String {
        if self.Instances.isEmpty { return self.Problem }
        let shown = self.Instances.prefix(3).map { $0.Node.isEmpty ? $0.Address : "\($0.Address) on \($0.Node)" }
            .joined(separator: ", ")
        let noun: String = self.Peer == nil ? "instance" : "mesh gateway"
        let count = self.Instances.count == 1 ? "1 \(noun)" : "\(self.Instances.count) \(noun)s"
        return "\(count), \(shown)" + (self.Instances.count > 3 ? " …" : "")
    }
}
