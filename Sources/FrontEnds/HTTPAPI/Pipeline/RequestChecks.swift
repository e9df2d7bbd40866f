import ClusterAPI

// The steps of `dispatch` that only refuse. They are those of Consul's community edition.
extension HTTPAPI {
    /// For characters that can't be printed, and for `http_config.block_endpoints`.
    func refuseForbiddenPath(_ request: APIRequest) -> APIResponse? {
        if self.settings.refusesUnprintablePaths, !isPrintable(request.path) { return APIError.unprintable.response }
        if self.settings.blockedPaths.isEmpty || request.isFromAgent { return nil }
        // Routes also match their paths without the final slash, and a key loses a leading one.
        let meant: [UInt8] = Array(request.path[..<request.rest.startIndex] + request.keyName)
        let paths: [[UInt8]] = [request.path, meant].map { $0 + [UInt8(ascii: "/")] }
        let isBlocked: Bool = self.settings.blockedPaths.contains { blocked in
            paths.contains { $0.starts(with: blocked.utf8) }
        }
        guard isBlocked else { return nil }
        return .text(403, "Endpoint is blocked by agent configuration")
    }

    /// For addresses that may only read, and for foreign web pages.
    func refuseForbiddenWrite(_ request: APIRequest) throws(APIError) {
        if request.method.isRead { return }
        if !request.client.mayWrite { throw APIError(403, "Access is restricted") }
        if !request.pageOrigin.isEmpty { try self.refuseForeignPage(request) }
    }

    func refuseUnavailable(_ route: Route, _ request: APIRequest) throws(APIError) {
        // Another datacenter may have access control, and answers for itself.
        if route.subject == .acl, !self.callers.isEnabled,
            self.cluster.otherDatacenters.isEmpty || self.otherDatacenter(of: request, route) == nil
        {
            throw APIError(401, "ACL support disabled")
        }
        // An agent must not use the routes for a server's own registrations and process.
        if route.answeredBy == .thisNode, request.isFromAgent {
            throw APIError(403, "client agents can't use this route of a server")
        }
    }
}

extension APIRequest {
    /// For an unknown path, for a wrong method, and for OPTIONS.
    var answerWithoutRoute: APIResponse {
        if let allow = self.received.match.entry?.allow {
            if self.method == .options { return APIResponse.empty.with("Allow", allow) }
            return APIResponse.text(405, "method \(self.method.name) not allowed").with("Allow", allow)
        }
        var response = APIResponse.text(
            404,
            RouteTable.mentionsAPI(self.path)
                ? "Invalid URL path: not a recognized HTTP API endpoint"
                : "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'")
        response.isRouted = false
        return response
    }

    func refuseEnterpriseParameters() throws(APIError) {
        // Everything is in the default namespace.
        if !self.namespace.isEmpty, self.namespace != "default" {
            throw APIError(400, "Invalid header: \"X-Consul-Namespace\" - Namespaces are a Consul Enterprise feature")
        }
        if !self.partition.isEmpty, self.partition != "default" {
            throw APIError(400, "Invalid header: \"X-Consul-Partition\" - Partitions are a Consul Enterprise feature")
        }
        if self.query.isEmpty { return }
        // Nomad uses the long name. A write with it must not reach the default namespace.
        for name in self.method.isRead ? ["ns"] : ["ns", "namespace"] {
            guard let namespace = self.query.first(name), !namespace.isEmpty, namespace != "default" else { continue }
            throw APIError(400, "Invalid query parameter: \"\(name)\" - Namespaces are a Consul Enterprise feature")
        }
        if let partition = self.query.first("partition"), !partition.isEmpty, partition != "default" {
            throw APIError(
                400, "Invalid query parameter: \"partition\" - Partitions are a Consul Enterprise feature")
        }
    }

    /// Refuses an invalid `Cache-Control`. Valid ones have no effect here, because answers come from this server's own
    /// state and are never too old.
    func checkCacheControl(for route: Route) throws(APIError) {
        if route.isLocal || self.cacheControl.isEmpty { return }
        for directive in self.cacheControl.split(separator: ",") {
            let directive = directive.trimmingSpaces.lowercased()
            for name in ["max-age=", "stale-if-error="] where directive.hasPrefix(name) {
                if Int64(directive.dropFirst(name.count)) == nil {
                    throw APIError(400, "Invalid Cache-Control header.")
                }
            }
        }
    }
}

/// True if every character is a letter, mark, number, symbol, punctuation or space, like Go's `unicode.IsPrint`.
/// Invalid UTF-8 counts as U+FFFD, which is a symbol.
func isPrintable(_ path: [UInt8]) -> Bool {
    if path.allSatisfy({ $0 >= 0x20 && $0 < 0x7F }) { return true }
    return String(decoding: path, as: UTF8.self).unicodeScalars.allSatisfy { scalar in
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator: false
        case .spaceSeparator: scalar == " "
        case .uppercaseLetter, .lowercaseLetter, .titlecaseLetter, .modifierLetter, .otherLetter, .nonspacingMark,
            .spacingMark, .enclosingMark, .decimalNumber, .letterNumber, .otherNumber, .connectorPunctuation,
            .dashPunctuation, .openPunctuation, .closePunctuation, .initialPunctuation, .finalPunctuation,
            .otherPunctuation, .mathSymbol, .currencySymbol, .modifierSymbol, .otherSymbol:
            true
        @unknown default: false
        }
    }
}
