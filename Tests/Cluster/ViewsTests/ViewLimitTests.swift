import Registry
import Testing
import Units
import Views

struct ViewLimitTests {
    /// A search for each new name would let a hundred DNS questions a second fill a processor.
    @Test func atTheLimitAnEighthOfTheViewsGoesAtOnce() {
        var settings = ViewSettings()
        settings.viewsMax = 64
        var views = KnownViews(settings)
        let counts = (1...74).map { number in
            _ = views.look(at: .service(named: "n\(number)"), canWait: true, at: .start + .seconds(UInt64(number)))
            return views.size.views
        }
        #expect(counts == Array(1...64) + Array(56...64) + [56])
    }
}
