import MeshPolicy
import Registry
import Testing
import Xds

struct CachedViewsTests {
    /// Otherwise proxies would wait for a server after an upgrade of their agent.
    @Test func thePolicyThatAnOlderVersionSavedIsUsed() {
        var views = CachedViews()
        views.keep(Registry(), of: .service(named: "mesh"))
        #expect(views[.meshPolicy] == nil)
        views.keep(Registry(), of: .documents("mesh", "proxy-defaults", "service-intentions"))
        #expect(views[.meshPolicy] != nil)
    }
}
