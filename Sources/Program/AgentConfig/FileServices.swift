import HCL

/// The services that some files define, for a registration over the API.
public struct FileServices {
    private var services: [ConfigurationValue] = []
    private var checks: [(definition: ConfigurationReader.Definition, isBesideService: Bool)] = []

    public init() {}

    public var count: Int { self.services.count }

    /// All keys of the file are checked as at an agent's start.
    public mutating func add(_ document: HCLValue, file: String) throws(AgentConfigurationError) {
        var cleaner = ConfigurationCleaner(source: .file(file))
        _ = cleaner.clean(document)
        if let problem = cleaner.problems.first { throw problem }
        self.services += cleaner.services.map(\.value)
        self.checks += cleaner.checks.map { ($0, !cleaner.services.isEmpty) }
    }

    /// The services in the API's form, without the checks that stand beside them.
    public var asWritten: [HCLValue] { self.services.map(\.placed) }

    /// The services in the API's form. Each has the checks that name it in `service_id`, so it is never registered without them.
    /// - Throws: for any other check in the file of a service.
    public func withChecks() throws(AgentConfigurationError) -> [HCLValue] {
        var services: [ConfigurationValue] = self.services
        for (check, isBesideService) in self.checks {
            let owner: String? = Self.text("ServiceID", of: check.value)
            guard let owner, let place = services.lastIndex(where: { Self.id(of: $0) == owner }),
                case .object(var fields) = check.value
            else {
                guard isBesideService else { continue }
                throw .invalid(
                    key: "check", why: "its service_id names none of these services: move it into its service",
                    place: check.place)
            }
            fields["ServiceID"] = nil
            // Within a service, its name would not be its id.
            if Self.text("CheckID", of: check.value) == nil, let id = Self.id(of: check.value) {
                fields["CheckID"] = .text(id)
            }
            services[place] = services[place].merged(with: .object(["Checks": .list([.object(fields)])]))
        }
        return services.map(\.placed)
    }

    private static func id(of definition: ConfigurationValue) -> String? {
        self.text("ID", of: definition) ?? self.text("Name", of: definition)
    }

    private static func text(_ key: String, of definition: ConfigurationValue) -> String? {
        guard case .object(let fields) = definition, case .text(let text)? = fields[key], !text.isEmpty else {
            return nil
        }
        return text
    }
}
