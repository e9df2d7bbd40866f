/// A `service-splitter`.
struct SplitterEntry: Sendable {
    struct Leg: Sendable {
        var weight: SplitWeight
        /// Empty for the splitter's own service.
        var service: String
        var subset: String
        var requestHeaders: [HeaderChanges]
        var responseHeaders: [HeaderChanges]
        var definition: Definition
    }

    var legs: [Leg]

    init(_ fields: EntryFields) {
        self.legs = fields.list("Splits").map { leg in
            Leg(
                weight: SplitWeight(percent: leg.decimal("Weight")), service: leg.text("Service"),
                subset: leg.text("ServiceSubset"), requestHeaders: Self.changes(leg.object("RequestHeaders")),
                responseHeaders: Self.changes(leg.object("ResponseHeaders")), definition: Definition(leg.value))
        }
    }

    private static func changes(_ fields: EntryFields) -> [HeaderChanges] {
        fields.isEmpty ? [] : [HeaderChanges(fields)]
    }
}

/// The part of the requests that a leg of a splitter gets.
struct SplitWeight: Sendable, Equatable {
    var hundredthsOfPercent: Int

    init(hundredthsOfPercent: Int) { self.hundredthsOfPercent = hundredthsOfPercent }

    /// Rounds in single precision, as Consul does: in double precision, some weights differ by a hundredth.
    init(percent: Double) { self.init(percent: Float(percent)) }

    private init(percent: Float) {
        let scaled = (percent * 100).rounded(.toNearestOrAwayFromZero)
        self.hundredthsOfPercent = scaled.isFinite && scaled.magnitude < 1e9 ? Int(scaled) : 0
    }

    /// For example 33.33.
    var percent: Double { Double(self.hundredthsOfPercent) / 100 }

    /// The weight of an inner leg, seen from the splitter that leads to it.
    func of(_ outer: SplitWeight) -> SplitWeight { SplitWeight(percent: outer.single * self.single / 100) }

    private var single: Float { Float(self.hundredthsOfPercent) / 100 }
}
