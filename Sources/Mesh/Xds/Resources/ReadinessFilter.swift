import EnvoyProtocol
import LocalAgent

/// The filter before `/ready`. Its listener is in Envoy's bootstrap, and only these settings come from the agent.
enum ReadinessFilter {
    static let name: String = ConnectionChecks.readinessFilter

    /// Only messages with required fields fail to encode.
    static let passing: EncodedResource? = try? EncodedResource.filter(ReadinessFilter.name, EnvoyLua())

    static let draining: EncodedResource? = {
        var content: EnvoyLua = .init()
        content.defaultSourceCode.inlineString =
            #"function envoy_on_request(request) request:respond({[":status"] = "503"}, "MAINTENANCE\n") end"#
        return try? EncodedResource.filter(ReadinessFilter.name, content)
    }()
}

extension AdsSession {
    /// Only a gateway in maintenance has the filter among its resources.
    func addReadinessFilter(to target: inout ResourceSet) {
        guard self[.filter].names.contains(ReadinessFilter.name), target[.filter][ReadinessFilter.name] == nil,
            let filter = ReadinessFilter.passing
        else { return }
        target.insert(.filter, filter)
    }
}
