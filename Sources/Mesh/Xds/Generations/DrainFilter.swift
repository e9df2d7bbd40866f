import EnvoyMessages
import EnvoyProtocol
import SwiftProtobuf

/// Moves HTTP clients off an earlier filter chain, whose pooled connections would keep their settings for ever.
///
/// Each chain begins with a Lua filter that has no script. Once the chain has a successor, the filter gets one. The next response then
/// has `Connection: close`, or comes with a GOAWAY. Running requests and streams go on.
///
/// The script also makes up for some settings that the chain lacks.
///
/// A chain that has left its listener may lack a check, but Envoy serves its connections until the drain time ends. So its script
/// also refuses each new request.
enum DrainFilter {
    static let prefix: String = "drain:"

    /// "Misdirected Request": a client may repeat any request on another connection (RFC 9110 §15.5.20). A 5xx status would make
    /// callers eject the instance.
    private static let refusalStatus: UInt32 = 421

    /// gRPC has no code for that status, and takes 503 as `UNAVAILABLE`.
    fileprivate static let refusal: String = """
        local kind = request:headers():get("content-type") or ""
        local status = kind:find("^application/grpc") and "503" or "\(Self.refusalStatus)"
        local tls = stream:downstreamSslConnection()
        local caller = tls and tls:uriSanPeerCertificate()[1]
        local headers = {[":status"] = status, ["\(RetryHint.header)"] = caller}
        request:respond(headers, "the proxy's settings have changed: use a new connection")
        """

    /// Envoy can drain on demand from 1.37 on.
    fileprivate static let draining: String =
        "if stream.drainConnectionUponCompletion then stream:drainConnectionUponCompletion() end"

    /// The statements that meet a demand of the chain's successor. Nil if no script can.
    static func statements(meeting demand: String) -> String? {
        switch String(demand.prefix { $0 != " " }) {
        case "sanitize": return #"request:headers():remove("x-forwarded-client-cert")"#
        case "slashes":
            return """
                local path = (request:headers():get(":path") or ""):match("^[^?]*"):lower()
                if path:find("//") or path:find("%%2f") or path:find("%%5c") then \(Self.refusal) end
                """
        case "underscores":
            return """
                local found = false
                for name in pairs(request:headers()) do found = found or name:find("_") end
                if found then \(Self.refusal) end
                """
        default: return nil
        }
    }

    fileprivate static func script(_ statements: [String]) -> EnvoyLua {
        var content: EnvoyLua = .init()
        if statements.isEmpty { return content }
        content.defaultSourceCode.inlineString = """
            function envoy_on_request(request)
            local stream = request:streamInfo()
            \(statements.joined(separator: "\n"))
            end
            """
        return content
    }

    /// Chains with the same settings and scope share one resource.
    static func filter(for manager: EnvoyHttpConnectionManager, scope: [String]) throws -> EnvoyHttpFilter {
        var settings: EnvoyHttpConnectionManager = manager
        (settings.statPrefix, settings.routeSpecifier) = (scope.joined(separator: " "), nil)
        return try EnvoyHttpFilter(spare: Self.prefix + settings.shortHash, EnvoyLua())
    }
}

extension AdsSession {
    /// Adds the filters whose settings depend on the listeners that this client has.
    mutating func addFiltersOfEarlierChains(to target: inout ResourceSet) {
        let held: [ChainGenerations] = self[.listener].held.keys.compactMap { self.heldChains(of: $0) }
        let sent: [ChainGenerations] = self[.listener].underway?.resources.values.compactMap(\.generations) ?? []
        let wanted: [ChainGenerations] = target[.listener].values.flatMap { [$0] + $0.plainer }.compactMap(
            \.generations)
        let current: Set<String> = Set((held + sent).flatMap(\.current).compactMap(\.drainFilter))
        let allowed: Set<String> = Set((held.flatMap(\.earlier) + wanted.flatMap(\.current)).compactMap(\.drainFilter))
        let knowsAll: Bool = self.knowsAllChains
        let extended: Set<String> = self.addSpareFilters(to: &target)
        var lacking: [String: Set<String>] = [:]
        for chains in held {
            let unseen: [ChainGenerations.Chain] = chains.earlier.filter { lacking[$0.drainFilter ?? ""] == nil }
            for (chain, successor) in chains.successors(of: unseen) {
                lacking[chain.drainFilter ?? ""] = successor.demands.subtracting(chain.demands)
            }
        }
        for name in self[.filter].names where name.hasPrefix(DrainFilter.prefix) {
            var statements: [String] = extended.contains(name) ? [CallerMetadata.statements] : []
            if !current.contains(name) {
                // After a reconnect, the filter stays as it is until the client's chains are known.
                guard knowsAll || allowed.contains(name) else { continue }
                statements.append(DrainFilter.draining)
                statements += (lacking[name] ?? []).sorted().compactMap { DrainFilter.statements(meeting: $0) }
                if !allowed.contains(name) || self.unsettledChains.contains(name) {
                    statements.append(DrainFilter.refusal)
                }
                if !allowed.contains(name) { self.resendListenersWithUnknownChains() }
            }
            // Only messages with required fields fail to encode.
            target[.filter][name] = try? .filter(name, DrainFilter.script(statements))
        }
    }

    var knowsAllChains: Bool {
        (self[.listener].isResumed || self[.listener].acceptedCount > 0)
            && self[.listener].held.keys.allSatisfy { self.heldChains(of: $0) != nil }
    }

    /// The version of a listener does not tell its earlier chains. If they were not saved, they must go, or they would refuse for ever.
    private mutating func resendListenersWithUnknownChains() {
        let listeners: Subscription = self[.listener]
        guard listeners.underway == nil else { return }
        for (name, held) in listeners.held where held.acceptance == 0 && listeners.refusals[name] == nil {
            if self.chainsOfLastStream[name]?.version != held.version {
                self.types[ResourceType.listener.rawValue].due.insert(name)
            }
        }
    }
}
