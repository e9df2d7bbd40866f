import LocalAgent
import Units

/// All routes by their decoded path. If several patterns match, the longest wins. This is the only place that decides by the
/// text of a path.
public final class RouteTable: Sendable {
    /// The routes with one pattern.
    final class Entry: Sendable {
        /// Without the `*`.
        let pattern: [UInt8]
        let isPrefix: Bool
        let routes: [Route]
        /// The place of the first route in `RouteTable.all`.
        let firstNumber: Int
        /// The traits of all its routes: what a path contains does not depend on the method.
        let traits: Route.Traits

        fileprivate init(_ pattern: String, _ routes: [Route], firstNumber: Int) {
            self.isPrefix = pattern.hasSuffix("*")
            self.pattern = Array(pattern.utf8.dropLast(self.isPrefix ? 1 : 0))
            self.routes = routes
            self.firstNumber = firstNumber
            self.traits = routes.reduce([]) { $0.union($1.traits) }
        }

        /// `OPTIONS,GET,PUT`, in the order of the routes.
        var allow: String { (["OPTIONS"] + self.routes.map(\.method.name)).joined(separator: ",") }

        fileprivate func matches(_ path: UnsafeBufferPointer<UInt8>) -> Bool {
            let count = self.pattern.count
            return (self.isPrefix ? path.count >= count : path.count == count) && self.begins(path)
        }

        fileprivate func begins(_ path: UnsafeBufferPointer<UInt8>) -> Bool {
            self.pattern.withUnsafeBufferPointer { path.starts(with: $0) }
        }

        fileprivate func place(of method: APIMethod) -> Int? {
            let wanted = method == .head ? APIMethod.get : method
            return self.routes.firstIndex { $0.method == wanted }
        }

        /// A wrong method has the limit of the first route.
        fileprivate func body(_ method: APIMethod) -> Route.Body { self.routes[self.place(of: method) ?? 0].body }
    }

    /// What the table knows about a request.
    struct Match: Sendable {
        /// Nil for an unknown path.
        var entry: Entry?
        /// Nil for a wrong method, too.
        var route: Route?
        /// The route's place in `RouteTable.all`.
        var number = 0
        /// The number of path bytes that the pattern has matched. The rest is a key, an id or a name.
        var length = 0
    }

    private static var root: StaticString { "/v1/" }
    private static var slash: UInt8 { UInt8(ascii: "/") }

    /// Answers the paths outside the API, before any route. Returns nil for those that are not its own.
    public typealias Pages = @Sendable (HTTPAPI, APIRequest) throws(APIError) -> APIResponse?

    public let all: [Route]
    let pages: Pages?
    /// By the byte after the root. All other paths have the index 0.
    private let buckets: [[Entry]]
    /// For each bucket: what its routes can answer on an event loop.
    private let fastPaths: [(hasLoopHandler: Bool, hasCache: Bool)]
    /// The few entries whose bodies have a limit of their own, and the length of their longest pattern.
    private let ownBodies: [Entry]
    private let longestOwnBody: Int

    public init(_ routes: [Route], pages: Pages? = nil) {
        let byPattern = Dictionary(grouping: routes, by: \.pattern.description)
        var all: [Route] = []
        var buckets: [[Entry]] = Array(repeating: [], count: 128)
        // Longer patterns come first, so that they win.
        for (pattern, routes) in byPattern.sorted(by: { ($1.key.count, $0.key) < ($0.key.count, $1.key) }) {
            invariant(Set(routes.map(\.name)).count == routes.count, "two routes have the same method and \(pattern)")
            let entry = Entry(pattern, routes, firstNumber: all.count)
            all += routes
            let bucket = entry.pattern.withUnsafeBufferPointer(Self.bucket)
            let place = buckets[bucket].firstIndex { $0.pattern.count < entry.pattern.count }
            buckets[bucket].insert(entry, at: place ?? buckets[bucket].count)
        }
        self.all = all
        self.pages = pages
        self.buckets = buckets
        self.fastPaths = buckets.map { entries in
            let routes = entries.flatMap(\.routes)
            return (routes.contains { $0.onLoop != nil }, routes.contains { $0.traits.contains(.answersFromCache) })
        }
        let ownBodies = buckets.joined().filter { $0.routes.contains { $0.body != .other } }
        self.ownBodies = ownBodies
        self.longestOwnBody = ownBodies.map(\.pattern.count).max() ?? 0
    }

    private static func bucket(_ path: UnsafeBufferPointer<UInt8>) -> Int {
        path.count > 4 && self.isInAPI(path) && path[4] < 128 ? Int(path[4]) : 0
    }

    private static func isInAPI(_ path: UnsafeBufferPointer<UInt8>) -> Bool {
        path.starts(with: UnsafeBufferPointer(start: self.root.utf8Start, count: self.root.utf8CodeUnitCount))
    }

    // MARK: - Decoded paths

    func entry(for path: [UInt8]) -> Entry? {
        path.withUnsafeBufferPointer { path in self.buckets[Self.bucket(path)].first { $0.matches(path) } }
    }

    func match(_ method: APIMethod, _ path: [UInt8]) -> Match {
        guard let entry = self.entry(for: path) else { return Match() }
        guard let place = entry.place(of: method) else { return Match(entry: entry, length: entry.pattern.count) }
        return Match(
            entry: entry, route: entry.routes[place], number: entry.firstNumber + place, length: entry.pattern.count)
    }

    /// True if the path is a pattern without its final slash, and no pattern of its own.
    func lacksSlash(_ path: [UInt8], _ entry: Entry?) -> Bool {
        if let entry, !entry.isPrefix { return false }
        return path.withUnsafeBufferPointer { path in
            self.buckets[Self.bucket(path)].contains {
                $0.pattern.count == path.count + 1 && $0.isPrefix && $0.pattern.starts(with: path)
            }
        }
    }

    /// False for the paths that the web interface may have.
    static func isInAPI(_ path: [UInt8]) -> Bool { path.withUnsafeBufferPointer { self.isInAPI($0) } }

    /// True if the client has probably meant a route.
    static func mentionsAPI(_ path: [UInt8]) -> Bool {
        String(decoding: path, as: UTF8.self).contains(self.root.description)
    }

    /// The counters that are named like the first word of a pattern, or of a path without a route.
    static func counters(for path: [UInt8]) -> RequestCounters.Part {
        let word = self.isInAPI(path) ? path.dropFirst(self.root.utf8CodeUnitCount).prefix { $0 != self.slash } : []
        return RequestCounters.Part.allCases.first { word.elementsEqual($0.name.utf8) } ?? .other
    }

    /// Where the part of a path begins that may contain a secret.
    public func secretStart(in path: [UInt8]) -> Int? {
        guard let entry = self.entry(for: path) else { return nil }
        let hasSettings = entry.traits.contains(.settingsInPath) && path.contains(UInt8(ascii: "="))
        return hasSettings || entry.traits.contains(.secretInPath) ? entry.pattern.count : nil
    }

    /// Each route's labels in Consul's metrics.
    var labels: [[Metric.Label]] {
        self.all.map { route in
            let path = String(route.pattern.description.dropFirst().filter { $0 != "*" }).replacing("/", with: "_")
            return [.init("method", route.method.name), .init("path", path)]
        }
    }

    // MARK: - Targets as in the request line

    /// What the body contains. This is needed before the body is read, so the target is decoded only if it must be.
    public func body(_ method: APIMethod, target: String) -> Route.Body {
        var text = target
        let plain: Route.Body? = text.withUTF8 { bytes in
            for entry in self.ownBodies where entry.begins(bytes) {
                let end = entry.pattern.count
                if entry.isPrefix || bytes.count == end || bytes[end] == UInt8(ascii: "?") { return entry.body(method) }
            }
            let isPlain = bytes.first == Self.slash && !bytes.prefix(self.longestOwnBody).contains(UInt8(ascii: "%"))
            return isPlain ? Route.Body.other : nil
        }
        return plain ?? (try? RequestTarget(target)).flatMap { self.entry(for: $0.path) }?.body(method) ?? .other
    }

    /// False if the request certainly needs a task. This first look takes less time than reading the whole request.
    func mayAnswerOnLoop(isGet: Bool, target: String) -> Bool {
        var text = target
        let paths = self.fastPaths[text.withUTF8(Self.bucket)]
        return paths.hasLoopHandler || isGet && paths.hasCache
    }
}
