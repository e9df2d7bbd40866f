import HCL
import Units

// The files in `Fields` list the fields of each kind in the API's order (see Consul's reference pages for configuration entries).

extension ConfigEntry.Kind {
    public var shape: [EntryField] { Self.shapes[self] ?? [] }

    /// The paths of all fields that an entry of this kind can have, such as `Routes.Match.HTTP.PathExact`.
    public var fieldPaths: [String] { self.shape.paths }

    /// Created once.
    private static let shapes: [ConfigEntry.Kind: [EntryField]] = Dictionary(
        uniqueKeysWithValues: allCases.map { kind in
            let name = kind == .mesh ? [] : EntryField.text("Name")
            return (kind, EntryField.text("Kind").always + name.always + kind.ownFields + EntryField.textMap("Meta"))
        })

    private var ownFields: [EntryField] {
        switch self {
        case .serviceDefaults: Self.serviceDefaultsFields
        case .proxyDefaults: Self.proxyDefaultsFields
        case .mesh: Self.meshFields
        case .serviceIntentions: Self.intentionFields
        case .ingressGateway: Self.ingressFields
        case .serviceRouter: Self.routerFields
        case .serviceSplitter: Self.splitterFields
        case .serviceResolver: Self.resolverFields
        case .terminatingGateway: Self.terminatingFields
        case .apiGateway: Self.apiGatewayFields
        case .httpRoute: Self.httpRouteFields
        case .tcpRoute: Self.tcpRouteFields
        case .inlineCertificate: Self.inlineCertificateFields
        case .fileSystemCertificate: Self.certificateFileFields
        case .jwtProvider: Self.jwtProviderFields
        case .exportedServices: Self.exportedServicesFields
        }
    }

    /// Adds the same fields and values as Consul. Each element of a list keeps its place.
    func completed(_ fields: [HCLField]) -> [HCLField] {
        var fields = fields
        for place in fields.indices {
            if fields[place].name == "Name", let name = self.onlyName { fields[place].value = HCLValue(.text(name)) }
        }
        return switch self {
        case .serviceIntentions: Self.completedIntentions(fields)
        case .ingressGateway: Self.completedIngress(fields)
        case .serviceDefaults:
            fields.map { field in
                guard field.name == "Protocol", case .text(let text) = field.value.content else { return field }
                return HCLField(field.name, HCLValue(.text(text.asciiLowercased)))
            }
        case .serviceRouter: Self.completedRouter(fields)
        case .serviceSplitter: Self.completedSplitter(fields)
        case .apiGateway, .exportedServices, .fileSystemCertificate, .httpRoute, .inlineCertificate, .jwtProvider,
            .mesh, .proxyDefaults, .serviceResolver, .tcpRoute, .terminatingGateway:
            fields
        }
    }
}
