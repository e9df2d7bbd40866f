import MeshPolicy

/// The resources of a proxy in parts. After a change, only what differs is encoded again. Proxies of the same service share their
/// equal parts, too.
public struct EncodedParts: Sendable {
    /// The listener and the routes of one upstream.
    private struct UpstreamPart {
        var upstream: ProxySnapshot.Upstream
        var listener: EncodedResource?
        var routes: EncodedResource?
    }

    private struct Cluster {
        var settings: MeshCluster
        var resource: EncodedResource
    }

    let snapshot: ProxySnapshot
    /// The resources that belong to the service itself, not to an upstream.
    private let frame: ResourceSet
    private var clusters: [String: Cluster] = [:]
    private var upstreams: [UpstreamPart] = []

    /// - Parameter known: parts of the same proxy or of others. The first that fits is taken.
    public init(_ snapshot: ProxySnapshot, after known: [EncodedParts]) throws {
        self.snapshot = snapshot
        // Everything else follows from the rest of the snapshot.
        guard case .sidecar = snapshot.role, snapshot.redirected == nil, !snapshot.hasExtensions else {
            self.frame = try snapshot.resources().withGenerations()
            return
        }
        let known = known.filter {
            $0.snapshot.settings == snapshot.settings && $0.snapshot.identity == snapshot.identity
        }
        self.frame =
            try known.first { $0.snapshot.frame == snapshot.frame }?.frame
            ?? snapshot.frame.resources().withGenerations()
        for settings in snapshot.clusters {
            let same = known.lazy.compactMap { $0.clusters[settings.name] }.first { $0.settings == settings }
            self.clusters[settings.name] =
                try same ?? Cluster(settings: settings, resource: snapshot.resource(settings))
        }
        for (place, upstream) in snapshot.upstreams.enumerated() {
            let upstreams = known.compactMap { $0.upstreams.indices.contains(place) ? $0.upstreams[place] : nil }
            let (listening, routed) = (upstream.listening, upstream.routed)
            self.upstreams.append(
                UpstreamPart(
                    upstream: upstream,
                    listener: try upstreams.first { $0.upstream.listening == listening }?.listener
                        ?? snapshot.listenerInAllForms(to: upstream),
                    routes: try upstreams.first { $0.upstream.routed == routed }?.routes
                        ?? snapshot.routes(to: upstream)))
        }
    }

    public var all: ResourceSet {
        var set = self.frame
        for cluster in self.clusters.values { set.insert(.cluster, cluster.resource) }
        for part in self.upstreams {
            if let listener = part.listener { set.insert(.listener, listener) }
            if let routes = part.routes { set.insert(.route, routes) }
        }
        return set
    }
}

extension ProxySnapshot {
    fileprivate func listenerInAllForms(to upstream: Upstream) throws -> EncodedResource? {
        var listener = try self.listener(to: upstream)
        for form in self.plainerForms { listener?.addPlainer(try form.listener(to: upstream)) }
        return try listener?.withGenerations()
    }

    fileprivate var frame: ProxySnapshot {
        var frame = self
        frame.upstreams = []
        frame.problems = []
        return frame
    }
}

extension ProxySnapshot.Upstream {
    /// The upstream without the fields that its routes do not use.
    fileprivate var routed: Self {
        var upstream = self
        upstream.bind = nil
        return upstream
    }

    /// The upstream without the fields that its listener does not use. Envoy gets the routes of requests separately.
    fileprivate var listening: (Self, [String]) {
        guard self.protocol.isHTTP else { return (self, []) }
        var upstream = self
        upstream.routing = nil
        return (upstream, self.routedClusters)
    }
}
