import APIFixtures
import HTTPAPI
import TestSupport
import Testing

/// The web interface. It is the same on servers and client agents.
@Suite(.inBothRoles) struct PageTests {
    private static func fixture(_ change: (inout WebUISettings) -> Void = { _ in }) -> APIFixture {
        var settings = HTTPAPISettings()
        var pages = WebUISettings()
        change(&pages)
        settings.webUI = pages
        return APIFixture(settings: settings)
    }

    /// The addresses of the files that a page loads.
    private func files(of page: Reply) -> [String] {
        page.body.matches(of: /(?:src|href)="([^"]+\.(?:js|css))"/).map { String($0.1) }
    }

    @Test func eachAddressBelowTheContentPathIsTheSamePage() async {
        let fixture = Self.fixture()
        let page = await fixture.get("/ui/")
        #expect(page.status == 200)
        #expect(page["Content-Type"] == "text/html; charset=utf-8")
        #expect(page.body.hasPrefix("<!doctype html>"))
        #expect(!page.body.contains("{{"))
        for path in ["/ui/dc1/services/web/instances", "/ui/dc1/services/a%2F..%2F%2Fb", "/ui/_default/x?filter=%22"] {
            #expect(await fixture.get(path).body == page.body, "\(path)")
        }
        #expect(await fixture.ask("HEAD", "/ui/").status == 200)
        #expect(await fixture.put("/ui/").status == 405)
    }

    @Test func itsFilesAreThereAndMayBeKeptUntilTheyChange() async {
        let fixture = Self.fixture()
        let files = self.files(of: await fixture.get("/ui/"))
        #expect(files.contains { $0.hasSuffix("/main.js") } && files.contains { $0.hasSuffix("/style.css") })
        for file in files {
            let reply = await fixture.get(file)
            #expect(reply.status == 200)
            #expect(reply["Content-Type"]?.hasPrefix("text/") == true)
            #expect(reply["Cache-Control"] == "public, max-age=31536000, immutable")
            // A page of another version gets them, too, but must not keep them.
            let parts = file.split(separator: "/")
            let other = await fixture.get("/ui/assets/older/" + (parts.last ?? ""))
            #expect(other.body == reply.body)
            #expect(other["Cache-Control"] == "no-store")
        }
    }

    @Test func noBrowserKeepsTheAddressWithTheCodeOfALogin() async {
        let fixture = Self.fixture()
        #expect(await fixture.get("/ui/oidc/callback?code=c&state=s")["Cache-Control"] == "no-store")
        #expect(await fixture.get("/ui/dc1/now")["Cache-Control"] == "no-cache")
    }

    @Test func thePolicyAllowsOnlyOwnScripts() async {
        let page = await Self.fixture().get("/ui/")
        let policy = page["Content-Security-Policy"] ?? ""
        #expect(policy.contains("default-src 'none'; script-src 'self'; style-src 'self';"))
        #expect(!policy.contains("unsafe"))
        #expect(page["X-Content-Type-Options"] == "nosniff")
        #expect(page.body.matches(of: /<script(?![^>]*src=)|<style| style=| on[a-z]+=/).isEmpty)
    }

    @Test func itCanHaveAnotherPath() async {
        let fixture = Self.fixture { $0.contentPath = "/tools/consul/" }
        let page = await fixture.get("/tools/consul/dc1/now")
        #expect(page.body.contains(#"data-path="/tools/consul/""#))
        for file in self.files(of: page) { #expect(await fixture.get(file).status == 200) }
        #expect(await fixture.get("/ui/").status == 404)
        #expect(await fixture.get("/tools/consul?a=b")["Location"] == "/tools/consul/?a=b")
        #expect(await fixture.get("/")["Location"] == "/tools/consul/")
    }

    @Test func atTheRootItLeavesTheAPIAlone() async {
        let fixture = Self.fixture { $0.contentPath = "/" }
        #expect(await fixture.get("/").body.hasPrefix("<!doctype html>"))
        #expect(await fixture.get("/dc1/services").status == 200)
        #expect(await fixture.get("/v1/status/leader").body.hasPrefix("\""))
        #expect(await fixture.get("/v1/nothing").status == 404)
    }

    @Test func aDashboardsAddressCannotLeaveItsAttribute() async {
        let fixture = Self.fixture { $0.serviceDashboard = #"https://g/d?a="><script>&b={{Service.Name}}"# }
        #expect(
            await fixture.get("/ui/").body.contains(
                #"data-dashboard="https://g/d?a=&#34;&gt;&lt;script&gt;&amp;b={{Service.Name}}""#))
    }

    @Test func withoutTheSettingThereIsNoPage() async {
        let fixture = APIFixture()
        #expect(await fixture.get("/ui/").status == 404)
        #expect(await fixture.get("/ui/dc1/services").status == 404)
    }
}
