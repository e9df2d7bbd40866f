import MeshPolicy
import TestSupport
import Testing
import Units

/// Tests the paths that Envoy creates with `normalize_path`, `merge_slashes` and unescaped slashes.
struct NormalizationTests {
    private func path(_ path: String, _ change: (inout RequestNormalization) -> Void = { _ in }) -> String? {
        var normalization = RequestNormalization()
        (normalization.mergesSlashes, normalization.escapedSlashes) = (true, .unescape)
        change(&normalization)
        return normalization.apply(to: RequestFacts(method: "GET", path: path))?.path
    }

    @Test(
        arguments: [
            ("/", "/"), ("/a/b", "/a/b"), ("/a/./b", "/a/b"), ("/a/../b", "/b"), ("/a/b/..", "/a/"), ("/a/.", "/a/"),
            ("/../../a", "/a"), ("/a/...", "/a/..."), ("/.a/..b", "/.a/..b"), ("/a/%2e%2e/b", "/b"), ("/a%2eb", "/a.b"),
            ("/%41%7a%2D", "/Az-"), ("/%3a%C3%a9", "/%3a%C3%a9"), ("/\"a|b^", "/%22a%7Cb%5E"),
            ("/a//b///c//", "/a/b/c/"), ("/a\\b", "/a/b"), ("/a%2fb%5Cc", "/a/b/c"), ("/%", "/%"), ("/%zz", "/%zz"),
            ("/a/../b?c=/../d//e", "/b?c=/../d//e"), ("a", "/a"), ("", "/"), ("//", "//"),
            // Path parameters after dots, as Java servers support them.
            ("/a/..;b/c", "/c"), ("/a/b/.;/..;x/c", "/a/c"), ("/a/b/..;%2Fc", "/a/c"), ("/a/..x;b/c", "/a/..x;b/c"),
            ("/a;b/c", "/a;b/c"), ("/a/...;b", "/a/...;b"),
            // A second unescaping would turn these into other letters.
            ("/%%34%31", "/%2541"), ("/%%341", "/%2541"), ("/%4%31", "/%2541"),
        ])
    func aPathHasOneSpelling(_ written: String, _ expected: String) {
        #expect(self.path(written) == expected)
    }

    @Test func whatIsNoPathIsNotLetThrough() {
        for path in ["/a%00", "/a\u{0}", "/a#b", "/a?b#c", "/é", "/a b", "/a?é"] { #expect(self.path(path) == nil) }
    }

    @Test func escapedSlashesAreTreatedAsTold() {
        #expect(self.path("/a%2Fb") { $0.escapedSlashes = .keep } == "/a%2Fb")
        #expect(self.path("/a%2Fb") { $0.escapedSlashes = .reject } == nil)
        #expect(self.path("/a%2Fb") { $0.escapedSlashes = .redirect } == nil)
        #expect(self.path("/a/b?c=%2F") { $0.escapedSlashes = .reject } == "/a/b?c=%2F")
        #expect(self.path("/a//b") { $0.mergesSlashes = false } == "/a//b")
    }

    @Test func slashesStayByDefault() {
        #expect(self.path("/a//b%2Fc%5cd/./e") { $0 = RequestNormalization() } == "/a//b%2Fc%5cd/e")
    }

    /// Whatever the permissions admit, they also admit with its slashes merged and decoded.
    @Test func noSpellingOfSlashesGainsAccess() {
        let paths: [PathMatch] = [
            .prefix("/"), .prefix("/a"), .prefix("/a/"), .exact("/a/b"), .regex("/a/[^/]+"), .regex("/a/.*"),
            .regex("/[ab]+/.*"), .regex("/a/[^/]*/b"), .regex(".*/b"), .regex("/a(/.*)?"), .regex("/a/.+"),
        ]
        let pieces = ["/", "/a", "/b", "a", "%2F", "%2f", "%5C", "..", "/."]
        var random = SplitMix64(seed: 11)
        var unclear = 0
        for _ in 0..<scaled(300) {
            let permissions = (0..<3).map { _ in
                Permission(
                    action: random.below(3) == 0 ? .deny : .allow,
                    http: HTTPMatch(path: paths[random.below(paths.count)]))
            }
            let rules = DestinationRules(
                intentions: [Intention(source: "web", destination: "api", rule: .permissions(permissions))],
                fallback: .deny)
            func admits(_ path: String) -> Bool {
                rules.decide(from: "web", request: RequestFacts(method: "GET", path: path)) == .allow
            }
            for _ in 0..<10 {
                let sent = "/a" + (0..<3).map { _ in pieces[random.below(pieces.count)] }.joined()
                guard let arriving = self.path(sent, { $0 = RequestNormalization() }), let read = self.path(arriving),
                    read != arriving, admits(sent)
                else { continue }
                unclear += 1
                #expect(admits(read), "\(sent) with \(permissions)")
            }
        }
        #expect(unclear > scaled(300))
    }

    @Test func headersWithUnderscoresAreTreatedAsTold() {
        let request = RequestFacts(method: "GET", path: "/", headers: [("x_role", "a"), ("x-role", "b")])
        var normalization = RequestNormalization()
        #expect(normalization.apply(to: request)?.header("x_role") == ["a"])
        normalization.underscores = .dropHeader
        #expect(normalization.apply(to: request)?.header("x_role") == [])
        #expect(normalization.apply(to: request)?.header("x-role") == ["b"])
        normalization.underscores = .reject
        #expect(normalization.apply(to: request) == nil)
    }

    /// Normalising a path a second time must not change it.
    @Test func aNormalisedPathStaysAsItIs() throws {
        let pieces = ["/", "/", "..", ".", "%", "%2", "%2e", "%2F", "%5c", "4", "1", "a", "%41", "\\", "\"", "%25"]
        var random = SplitMix64(seed: 7)
        for _ in 0..<scaled(20_000) {
            var path = "/"
            for _ in 0..<8 { path += pieces[random.below(pieces.count)] }
            let once = try #require(self.path(path))
            #expect(self.path(once) == once, "\(path)")
        }
    }
}
