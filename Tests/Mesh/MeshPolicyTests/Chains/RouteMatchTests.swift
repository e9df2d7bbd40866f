import MeshPolicy
import Testing

private func request(
    _ path: String, _ method: String = "GET", _ headers: [(name: String, value: String)] = []
) -> RequestFacts {
    RequestFacts(method: method, path: path, headers: headers)
}

private func match(_ change: (inout RouteMatch) -> Void) -> RouteMatch {
    var match = RouteMatch()
    change(&match)
    return match
}

/// The expectations are Envoy's rules for routes.
@Suite struct RouteMatchTests {
    @Test func aMatchWithoutPartsTakesEveryRequest() {
        #expect(RouteMatch().fits(request("/")))
        #expect(RouteMatch().fits(request("/a?b=c", "DELETE", [("x", "y")])))
    }

    @Test func pathsAreComparedWithoutTheQuery() {
        let exact = match { $0.path = .exact("/cart") }
        #expect(exact.fits(request("/cart?id=7")))
        #expect(!exact.fits(request("/cart/7")))
        #expect(!exact.fits(request("/Cart")))
        let prefix = match { $0.path = .prefix("/cart") }
        #expect(prefix.fits(request("/cart/7?id=7")))
        // A prefix is no folder.
        #expect(prefix.fits(request("/cartoons")))
        #expect(!prefix.fits(request("/?/cart")))
        let regex = match { $0.path = .regex("/v[0-9]+/cart") }
        #expect(regex.fits(request("/v12/cart?id=7")))
        #expect(!regex.fits(request("/v12/cart/7")))
        #expect(!match { $0.path = .regex("(") }.fits(request("/(")))
    }

    @Test func theCaseIsIgnoredInPathsButNeverInExpressions() {
        for path in [RouteMatch.Path.exact("/Cart"), .prefix("/caR")] {
            #expect(
                match {
                    $0.path = path; $0.ignoresCase = true
                }.fits(request("/cart")))
        }
        #expect(
            !match {
                $0.path = .regex("/Cart"); $0.ignoresCase = true
            }.fits(request("/cart")))
    }

    @Test func allPartsMustMatch() {
        let all = match {
            $0.path = .prefix("/cart")
            $0.methods = ["GET", "HEAD"]
            $0.headers = [.init(name: "x-debug", value: .exact("1"))]
            $0.parameters = [.init(name: "beta", value: .present)]
        }
        #expect(all.fits(request("/cart?beta", "HEAD", [("X-Debug", "1")])))
        #expect(!all.fits(request("/card?beta", "HEAD", [("X-Debug", "1")])))
        #expect(!all.fits(request("/cart?beta", "PUT", [("X-Debug", "1")])))
        #expect(!all.fits(request("/cart?beta", "HEAD", [("X-Debug", "2")])))
        #expect(!all.fits(request("/cart", "HEAD", [("X-Debug", "1")])))
    }

    @Test(arguments: [
        (RouteMatch.Test.Value.present, "", true), (.exact("canary"), "canary", true),
        (.exact("canary"), "Canary", false),
        (.prefix("can"), "canary", true), (.prefix("can"), "a can", false), (.suffix("ary"), "canary", true),
        (.suffix("ary"), "arys", false), (.regex("can.*"), "canary", true), (.regex("can"), "canary", false),
    ])
    func aHeaderIsTestedAsAWhole(value: RouteMatch.Test.Value, header: String, isTaken: Bool) {
        let test = RouteMatch.Test(name: "X-Version", value: value)
        #expect(match { $0.headers = [test] }.fits(request("/", "GET", [("x-version", header)])) == isTaken)
        #expect(!match { $0.headers = [test] }.fits(request("/")))
        var inverted = test
        inverted.isInverted = true
        #expect(match { $0.headers = [inverted] }.fits(request("/", "GET", [("x-version", header)])) != isTaken)
        #expect(match { $0.headers = [inverted] }.fits(request("/")) == (value == .present))
    }

    @Test func aMissingHeaderFitsNoInvertedExpression() {
        let test = RouteMatch.Test(name: "x", value: .regex(".*"), isInverted: true)
        #expect(!match { $0.headers = [test] }.fits(request("/")))
    }

    @Test func severalLinesOfAHeaderAreOneValue() {
        let lines = request("/", "GET", [("x", "a"), ("x", "b")])
        #expect(match { $0.headers = [.init(name: "x", value: .exact("a,b"))] }.fits(lines))
        #expect(!match { $0.headers = [.init(name: "x", value: .exact("b"))] }.fits(lines))
    }

    @Test func theFirstValueOfAParameterDecidesStillEncoded() {
        let test = { (value: RouteMatch.Test.Value) in match { $0.parameters = [.init(name: "v", value: value)] } }
        #expect(test(.exact("1")).fits(request("/?a=b&v=1&v=2")))
        #expect(!test(.exact("2")).fits(request("/?a=b&v=1&v=2")))
        #expect(test(.exact("a%20b")).fits(request("/?v=a%20b")))
        #expect(test(.present).fits(request("/?v")))
        #expect(!test(.present).fits(request("/?vv=1")))
        #expect(!test(.present).fits(request("/v")))
    }

    @Test func aRewriteReplacesThePrefixAndKeepsTheRest() {
        var action = RouteAction()
        action.prefixRewrite = "/"
        let prefix = match { $0.path = .prefix("/api/") }
        #expect(action.apply(to: request("/api/cart?id=7"), takenBy: prefix).path == "/cart?id=7")
        let short = match { $0.path = .prefix("/api") }
        #expect(action.apply(to: request("/api/cart"), takenBy: short).path == "/cart")
        let exact = match { $0.path = .exact("/api") }
        #expect(action.apply(to: request("/api?id=7"), takenBy: exact).path == "/?id=7")
    }

    @Test(arguments: [
        ("/v1", "/", "/v1", "/"), ("/v1", "/", "/v1/", "/"), ("/v1", "/", "/v1/cart?a=/", "/cart?a=/"),
        ("/v1", "/v2/", "/v1/cart", "/v2/cart"), ("/v1", "/v2", "/v1/cart", "/v2/cart"), ("/v1", "/v2", "/v1x", "/v2x"),
        ("/v1/", "/v2", "/v1/cart", "/v2/cart"), ("/v1/", "/v2", "/v1/?a", "/v2?a"), ("/", "/v2", "/cart", "/v2/cart"),
        ("/", "/v2", "/", "/v2"), ("/v1/", "/v2/", "/v1//cart", "/v2//cart"),
        ("/v1/", "/find?q=", "/v1/a", "/find?q=a"),
    ])
    func oneSlashStaysAfterARewrite(prefix: String, replacement: String, path: String, expected: String) {
        var action = RouteAction()
        action.prefixRewrite = replacement
        #expect(action.apply(to: request(path), takenBy: match { $0.path = .prefix(prefix) }).path == expected)
    }

    @Test func changesOfHeadersRemoveBeforeTheyAdd() {
        var changes = HeaderChanges()
        changes.remove = ["X-Old"]
        changes.set = ["X-Version": "2"]
        changes.add = ["x-trace": "b"]
        let changed = changes.apply(
            to: request("/", "GET", [("x-old", "1"), ("x-version", "1"), ("x-trace", "a"), ("host", "api")]))
        #expect(changed.header("x-old").isEmpty)
        #expect(changed.header("x-version") == ["2"])
        #expect(changed.header("x-trace") == ["a", "b"])
        #expect(changed.header("host") == ["api"])
    }
}
