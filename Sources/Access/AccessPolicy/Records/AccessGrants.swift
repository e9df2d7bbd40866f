import Units

/// What a token or a role gives to its holders, apart from roles.
public struct AccessGrants: Sendable, Equatable, Codable {
    /// The ids of policies. Those that no longer exist have no effect.
    public var policies: [String] = []
    public var services: [ServiceIdentity] = []
    public var nodes: [NodeIdentity] = []
    public var templates: [TemplatedPolicy] = []

    /// The rights that a service needs for itself and its sidecar proxy.
    public struct ServiceIdentity: Sendable, Equatable, Codable {
        public var name = ""
        /// Empty for all.
        public var datacenters: [String] = []

        public init(name: String = "", datacenters: [String] = []) {
            self.name = name
            self.datacenters = datacenters
        }
    }

    /// The rights that an agent needs for its node.
    public struct NodeIdentity: Sendable, Hashable, Codable {
        public var name = ""
        public var datacenter = ""

        public init(name: String = "", datacenter: String = "") {
            self.name = name
            self.datacenter = datacenter
        }
    }

    /// The rules of an `AccessTemplate`.
    public struct TemplatedPolicy: Sendable, Hashable, Codable {
        public var template = ""
        /// The value of its only variable, or "".
        public var name = ""
        /// Empty for all.
        public var datacenters: [String] = []

        public init(template: String = "", name: String = "", datacenters: [String] = []) {
            self.template = template
            self.name = name
            self.datacenters = datacenters
        }
    }

    public init() {}
}

/// A policy that no one has written: the rules of an identity or a template.
public struct GeneratedPolicy: Sendable, Equatable {
    /// `service identity "web"`
    public var origin: String
    public var rules: AccessRules
    /// Empty for all.
    public var datacenters: [String]
}

extension AccessGrants {
    /// The policies of all identities and templates.
    public var generated: [GeneratedPolicy] {
        let services = self.services.map {
            GeneratedPolicy(
                origin: "service identity \"\($0.name)\"", rules: AccessTemplate.service.rules(for: $0.name),
                datacenters: $0.datacenters)
        }
        let nodes = self.nodes.map {
            GeneratedPolicy(
                origin: "node identity \"\($0.name)\"", rules: AccessTemplate.node.rules(for: $0.name),
                datacenters: [$0.datacenter])
        }
        // A newer version may know more templates. They give no right here.
        let templates = self.templates.compactMap { policy in
            AccessTemplate(rawValue: policy.template).map {
                GeneratedPolicy(
                    origin: "templated policy \"\(policy.template)\""
                        + (policy.name.isEmpty ? "" : " for \"\(policy.name)\""),
                    rules: $0.rules(for: policy.name), datacenters: policy.datacenters)
            }
        }
        return services + nodes + templates
    }
}

// MARK: - Validation

/// Why a token, policy or role is refused. The texts are Consul's, because clients compare them.
public struct AccessRecordError: Error, Sendable, Equatable {
    public var text: String
    public init(_ text: String) { self.text = text }
}

extension AccessGrants {
    enum Owner: String { case token, role }

    /// Throws for invalid identities and templates. Joins those for the same service or node.
    mutating func check(on owner: Owner, isLocal: Bool = false) throws(AccessRecordError) {
        for service in self.services {
            if service.name.isEmpty {
                throw AccessRecordError("Service identity is missing the service name field on this \(owner)")
            }
            if isLocal, !service.datacenters.isEmpty {
                throw AccessRecordError(
                    "Service identity \"\(service.name)\" cannot specify a list of datacenters on a local token")
            }
            if !isIdentityName(service.name) { throw .badName("Service identity", service.name) }
        }
        for node in self.nodes {
            if node.name.isEmpty {
                throw AccessRecordError("Node identity is missing the node name field on this \(owner)")
            }
            if node.datacenter.isEmpty {
                throw AccessRecordError("Node identity is missing the datacenter field on this \(owner)")
            }
            if !isIdentityName(node.name) { throw .badName("Node identity", node.name) }
        }
        for policy in self.templates { try policy.check(isLocal: isLocal) }
        self.joinDoubles()
    }

    private mutating func joinDoubles() {
        let byName = Dictionary(grouping: self.services, by: \.name)
        self.services = distinct(self.services.map(\.name)).map { name in
            ServiceIdentity(name: name, datacenters: joined(byName[name]?.map(\.datacenters) ?? []))
        }
        self.nodes = distinct(self.nodes)
        self.templates = distinct(self.templates)
        self.policies = distinct(self.policies)
    }
}

extension AccessGrants.TemplatedPolicy {
    /// Throws for an unknown template, and for a missing or invalid variable.
    public func check(isLocal: Bool = false) throws(AccessRecordError) {
        guard let template = AccessTemplate(rawValue: self.template) else {
            throw AccessRecordError("no such ACL templated policy with Name \"\(self.template)\"")
        }
        let problem: String? =
            if template.needsName, self.name.isEmpty {
                "the variable Name is required"
            } else if template.needsName, !isIdentityName(self.name) {
                "Name \"\(self.name)\" is invalid. Only lowercase alphanumeric characters, '-' and '_' are allowed"
            } else if isLocal, !self.datacenters.isEmpty {
                "cannot specify a list of datacenters on a local token"
            } else {
                nil
            }
        if let problem {
            throw AccessRecordError("validation error for templated policy \"\(self.template)\": \(problem)")
        }
    }
}

extension AccessRecordError {
    fileprivate static func badName(_ what: String, _ name: String) -> AccessRecordError {
        AccessRecordError(
            "\(what) \"\(name)\" has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed")
    }
}

/// Empty lists mean all datacenters.
private func joined(_ lists: [[String]]) -> [String] {
    if lists.count == 1 { return lists[0] }
    return lists.contains(where: \.isEmpty) ? [] : distinct(lists.flatMap { $0 })
}

func distinct<Element: Hashable>(_ elements: [Element]) -> [Element] {
    var known: Set<Element> = []
    return elements.filter { known.insert($0).inserted }
}

private func isLowercaseOrDigit(_ byte: UInt8) -> Bool {
    (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte) || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
}

/// True for small letters, digits, `-` and `_`, with a letter or digit at both ends.
func isIdentityName(_ name: String) -> Bool {
    let name = name.utf8
    return name.count <= 256 && name.first.map(isLowercaseOrDigit) ?? false
        && name.last.map(isLowercaseOrDigit) ?? false
        && name.allSatisfy { isLowercaseOrDigit($0) || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_") }
}
