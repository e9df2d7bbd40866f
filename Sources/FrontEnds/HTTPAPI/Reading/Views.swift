import AccessPolicy
import ClusterAPI
import Registry
import Units

// Reads that a client agent answers from its views, because they don't need the newest state (`?stale`, `?cached`).

extension ViewTopic {
    static func service(_ request: APIRequest) -> ViewTopic? {
        let name = request.restText
        return name.isEmpty ? nil : .service(named: name)
    }

    static func meshService(_ request: APIRequest) -> ViewTopic? {
        let name: String = request.restText
        return name.isEmpty ? nil : .meshService(named: name)
    }

    static func node(_ request: APIRequest) -> ViewTopic? {
        let name = request.restText
        return name.isEmpty ? nil : .node(named: name)
    }

    static func checks(_ request: APIRequest) -> ViewTopic? {
        let state = request.restText
        if state == "any" { return .checks(nil) }
        return CheckStatus(rawValue: state).map { .checks($0) }
    }

    /// Only for lists. Single keys are always read from a server. Otherwise consecutive reads of several keys could go
    /// back in time. With access control, servers give keys to no agent.
    static func keys(_ request: APIRequest) -> ViewTopic? {
        guard request.caller.isUnlimited else { return nil }
        guard request.query.has("recurse") || request.query.has("keys") else { return nil }
        return .keys(ByteKey(Array(request.keyName)))
    }
}

extension APIRequest {
    var mayBeStale: Bool { self.query.has("stale") && !self.query.has("consistent") }

    /// True if a view can answer the request, provided that its route has one. Views don't contain the distances between nodes.
    var asksForView: Bool { self.asksForView(isFar: self.readsFarView) }

    func asksForView(isFar: Bool) -> Bool {
        guard !self.query.isEmpty, !(isFar && self.mergesDefaults) else { return false }
        // An agent has no distance to the nodes of another datacenter.
        guard self.query["near"].isEmpty || isFar && self.query["near"] == "_agent" else { return false }
        return self.mayBeStale
            || (self.query.has("cached") && self.has(.acceptsCached) && !self.query.has("consistent"))
    }

    fileprivate func accepts(_ found: TopicView) -> Bool {
        self.greatestAge.map { found.view.lastContact <= $0 } ?? true
    }

    /// The maximum age that the client accepts (`?max_stale`, `Cache-Control: max-age`). Nil for any.
    public var greatestAge: Nanoseconds? {
        var ages: [Nanoseconds] = []
        if self.mayBeStale, let text = self.query.first("max_stale"), let age = GoDuration.parse(text) {
            ages.append(age)
        }
        if self.query.has("cached") {
            for directive in self.cacheControl.split(separator: ",") {
                let directive = directive.trimmingSpaces.lowercased()
                if directive == "must-revalidate" { ages.append(.zero) }
                guard directive.hasPrefix("max-age="), let age = UInt64(directive.dropFirst(8)) else { continue }
                ages.append(.seconds(min(age, 1 << 32)))
            }
        }
        return ages.min()
    }

    /// The maximum age that the client accepts if no server answers (`stale-if-error`, RFC 5861).
    public var greatestAgeAfterError: Nanoseconds? {
        guard self.query.has("cached") else { return nil }
        let name: String = "stale-if-error="
        for part in self.cacheControl.split(separator: ",") {
            let directive: String = part.trimmingSpaces.lowercased()
            guard directive.hasPrefix(name), let age = UInt64(directive.dropFirst(name.count)) else { continue }
            return .seconds(min(age, 1 << 32))
        }
        return nil
    }
}

extension HTTPAPI {
    /// For a request whose plan names a view. Without that view, the request costs more time, and gets no error.
    func answerFromView(_ request: APIRequest, _ route: Route) async throws(APIError) -> APIResponse {
        // Rights that keep changing would make a read begin again for ever.
        guard request.restarts < 2, let found = await self.topicView(for: request, route) else {
            return try await self.revalidate(request, route)
        }
        var request: APIRequest = request
        request.source = .view(found.topic, isCacheHit: found.view.wasThere)
        if request.mergesDefaults {
            return try await self.answerMerged(request, route, viewAge: found.view.view.lastContact)
        }
        do throws(APIError) {
            return try await self.handle(request, by: route)
        } catch {
            guard error.hasLostView, !Task.isCancelled else { throw error }
            // The client has waited already. Its next request waits at the server.
            return try await self.askInPlaceOfView(
                request.asking(with: request.query.parameters.filter { $0.name != "index" }))
        }
    }

    /// The agent's view for this request. Nil if there is none or it is too old. Then a server must answer.
    private func topicView(for request: APIRequest, _ route: Route) async -> (topic: ViewTopic, view: TopicView)? {
        guard let topic = self.topic(for: request, route),
            !request.isBlocking || self.cluster.hasRoomToWatch(topic),
            let found = try? await self.cluster.view(of: topic, timeout: self.settings.readTimeout),
            request.accepts(found)
        else { return nil }
        return (topic, found)
    }

    /// Asks a server in place of a view that is missing or too old. If that fails, `stale-if-error` may still allow the view.
    private func revalidate(
        _ request: APIRequest, _ route: Route
    ) async throws(APIError) -> APIResponse {
        guard let age = request.greatestAgeAfterError else { return try await self.askInPlaceOfView(request) }
        func fallback() -> (ViewTopic, TopicView)? {
            guard let topic = self.topic(for: request, route), let found = self.cluster.readyView(of: topic) else {
                return nil
            }
            return found.view.lastContact <= age ? (topic, found) : nil
        }
        var response: APIResponse = APIError(ClusterError.noServers).response
        // A known outage is an error already.
        if self.forwarder?.isAway != true || fallback() == nil {
            do throws(APIError) { response = try await self.askInPlaceOfView(request) } catch {
                response = error.response
            }
        }
        guard response.status >= 500, let (topic, found) = fallback() else { return response }
        var request: APIRequest = request
        request.source = .view(topic, isCacheHit: found.wasThere)
        request.skipsDefaults = true
        return try await self.handle(request, by: route)
    }

    /// The fast path of `topicView`. It is also nil if the view has not arrived yet, or may not be enough.
    func readyView(for request: APIRequest, _ route: Route) -> (topic: ViewTopic, view: TopicView)? {
        if request.mergesDefaults { return nil }
        guard let topic = self.topic(for: request, route), let found = self.cluster.readyView(of: topic),
            request.accepts(found), request.caller.isUnlimited || self.fitsRights(found, request),
            self.hasSameRights(request)
        else { return nil }
        return (topic, found)
    }

    private func topic(for request: APIRequest, _ route: Route) -> ViewTopic? {
        if request.readsPeer {
            let topic: ViewTopic = request.peerTopic(of: route)
            return self.cluster.offersView(of: topic, to: request.caller) ? topic : nil
        }
        guard request.asksForView else { return nil }
        let datacenter: String? = request.readsFarView ? request.query["dc"] : nil
        guard let topic = route.view?(request)?.at(datacenter), self.cluster.offersView(of: topic, to: request.caller)
        else {
            return nil
        }
        return topic
    }

    /// The state for a read: the agent's view for it, or this server's state.
    public func view(_ request: APIRequest, _ consistency: Consistency) async throws(APIError) -> ReadView {
        switch request.source {
        case .server: return try await self.view(consistency)
        case .view(let topic, _) where request.readsPeer: return try await self.peerView(of: topic)
        case .fetched:
            guard let topic: ViewTopic = request.route?.view?(request) else { throw APIError(ClusterError.noPath) }
            let server: any ServerAPI = try self.server
            do throws(ClusterError) {
                return try await server.catalog(of: request.place).confirmedView(of: topic)
            } catch {
                throw APIError(error)
            }
        case .view(let topic, _):
            do throws(ClusterError) {
                return try await self.cluster.view(of: topic, timeout: self.settings.readTimeout).view
            } catch {
                var failure = APIError(error)
                failure.hasLostView = true
                throw failure
            }
        }
    }
}
