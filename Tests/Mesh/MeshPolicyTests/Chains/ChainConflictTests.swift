import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing

/// A change must not break the chains of other services.
struct ChainConflictTests {
    @Test func allServicesOfAChainHaveOneProtocol() throws {
        var shelf = Shelf()
        try shelf.speak("http", "web")
        try shelf.speak("grpc", "api")
        #expect(
            try shelf.conflict("splitter", "web", #""Splits":[{"Weight":50},{"Weight":50,"Service":"api"}]"#)
                == #"discovery chain "web" uses inconsistent protocols; service "api" has "grpc" which is not "http""#)
        #expect(
            try shelf.conflict("resolver", "web", #""Failover":{"*":{"Service":"db"}}"#)
                == #"discovery chain "web" uses inconsistent protocols; service "db" has "tcp" which is not "http""#)
    }

    @Test func connectionsCannotBeRoutedOrSplit() throws {
        let shelf = Shelf()
        let text =
            #"discovery chain "db" uses a protocol "tcp" that does not permit advanced routing or splitting behavior"#
        #expect(try shelf.conflict("router", "db", #""Routes":[]"#) == text)
        #expect(try shelf.conflict("splitter", "db", #""Splits":[{"Weight":100}]"#) == text)
        #expect(try shelf.conflict("resolver", "db", #""Redirect":{"Service":"other"}"#) == "")
    }

    /// Consul looks at the settings of all services only if a service has none of its own, even if these name no protocol.
    @Test func settingsWithoutAProtocolMeanConnections() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        #expect(try shelf.chain("a").protocol == .http)
        try shelf.write(#"{"Kind":"service-defaults","Name":"a"}"#)
        #expect(try shelf.chain("a").protocol == .tcp)
    }

    @Test func circlesAreNamed() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b", "c")
        try shelf.write("resolver", "a", #""Redirect":{"Service":"b"}"#)
        #expect(
            try shelf.conflict("resolver", "b", #""Redirect":{"Service":"a"}"#)
                == "detected circular resolver redirect: [a.default.dc1 -> b.default.dc1 -> a.default.dc1]")
        try shelf.delete(.serviceResolver, "a")
        try shelf.write("splitter", "a", #""Splits":[{"Weight":50},{"Weight":50,"Service":"b"}]"#)
        try shelf.write("splitter", "b", #""Splits":[{"Weight":100,"Service":"c"}]"#)
        #expect(
            try shelf.conflict("splitter", "c", #""Splits":[{"Weight":100,"Service":"b"}]"#)
                == "detected circular reference: [splitter:b.default -> splitter:c.default -> splitter:b.default]")
    }

    @Test func whatASplitterUsesCannotBeDeleted() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a")
        try shelf.write("resolver", "a", #""Subsets":{"x":{}}"#)
        try shelf.write("splitter", "a", #""Splits":[{"Weight":100,"ServiceSubset":"x"}]"#)
        #expect(
            shelf.registry.conflict(deleting: .serviceResolver, "A") == #"service "a" does not have a subset named "x""#
        )
        #expect(shelf.registry.conflict(deleting: .serviceDefaults, "a") != nil)
        #expect(shelf.registry.conflict(deleting: .serviceSplitter, "a") == nil)
    }

    @Test func anExternalServiceHasNoSubsets() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"service-defaults","Name":"mail","ExternalSNI":"mail.example"}"#)
        #expect(
            try shelf.conflict("resolver", "mail", #""Subsets":{"x":{}}"#)
                == #"service "mail" has an external SNI set; cannot define subsets for external services"#)
        #expect(try shelf.conflict("resolver", "mail", #""Redirect":{"Service":"other"}"#) == "")
    }

    /// Consul accepts such a change, and the chain of `a` fails from then on.
    @Test func aChainSeveralStepsAwayIsProtected() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b", "c", "d")
        try shelf.write("splitter", "a", #""Splits":[{"Weight":50},{"Weight":50,"Service":"b"}]"#)
        try shelf.write("splitter", "b", #""Splits":[{"Weight":100,"Service":"c"}]"#)
        let change = try ConfigEntry(#"{"Kind":"service-defaults","Name":"c","Protocol":"grpc"}"#)
        #expect(
            shelf.registry.conflict(writing: change)
                == #"discovery chain "a" uses inconsistent protocols; service "c" has "grpc" which is not "http""#)
        let other = try ConfigEntry(#"{"Kind":"service-defaults","Name":"d","Protocol":"grpc"}"#)
        #expect(shelf.registry.conflict(writing: other) == nil)
    }

    @Test func theSettingsOfAllProxiesMatterToAllChains() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        for service in ["b", "a"] { try shelf.write("splitter", service, #""Splits":[{"Weight":100}]"#) }
        #expect(
            shelf.registry.conflict(deleting: .proxyDefaults, "global")
                == #"discovery chain "a" uses a protocol "tcp" that does not permit advanced routing or splitting behavior"#
        )
    }

    /// Two writes at the same time can break a chain together.
    @Test func aBrokenChainCanBeRepairedInSteps() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b")
        try shelf.write("splitter", "a", #""Splits":[{"Weight":50,"Service":"b"},{"Weight":50,"Service":"c"}]"#)
        #expect(shelf.brokenChain("a").contains(#"service "c" has "tcp""#))
        let step = try ConfigEntry(
            #"{"Kind":"service-defaults","Name":"b","Protocol":"http","MaxInboundConnections":5}"#)
        #expect(shelf.registry.conflict(writing: step) == nil)
        #expect(try shelf.conflict("splitter", "a", #""Splits":[{"Weight":100,"Service":"c"}]"#) != "")
        #expect(shelf.registry.conflict(deleting: .serviceSplitter, "a") == nil)
    }

    /// Serai 0.1.0 stored such entries for every service.
    @Test func entriesWithoutContentBreakNothing() throws {
        var shelf = Shelf()
        for kind in ["router", "splitter", "resolver"] {
            try shelf.apply { command in
                command.documentPut.kind = "service-\(kind)"
                command.documentPut.name = "db"
                command.documentPut.body = .init(Array(#"{"Kind":"service-\#(kind)","Name":"db"}"#.utf8))
            }
        }
        #expect(try shelf.chain("db").lines == ["db.default.dc1 = db.default.dc1"])
        let settings = try ConfigEntry(#"{"Kind":"service-defaults","Name":"db","MaxInboundConnections":5}"#)
        #expect(shelf.registry.conflict(writing: settings) == nil)
    }

    // MARK: - Size

    @Test func aChainHasALimit() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        // Each splitter doubles the number of splits.
        for level in 0..<20 {
            let legs = [1, 2].map { #"{"Weight":50,"Service":"s\#(level + 1)-\#($0)"}"# }.joined(separator: ",")
            for side in [1, 2] { try shelf.write("splitter", "s\(level)-\(side)", #""Splits":[\#(legs)]"#) }
        }
        #expect(
            shelf.brokenChain("s0-1")
                == #"discovery chain "s0-1" has more than 10000 routes, splits, redirects and failover targets"#)
        #expect(shelf.brokenChain("s12-1") == "")
    }

    @Test func aWriteMakesNoLongRowOfRedirectsAndStoredOnesWork() throws {
        var shelf = Shelf()
        func redirect(to number: Int) -> String { #""Redirect":{"Service":"s\#(number)"}"# }
        for number in 1..<100 { try shelf.write("resolver", "s\(number)", redirect(to: number + 1)) }
        #expect(try shelf.conflict("resolver", "s100", redirect(to: 101)) == "")
        try shelf.write("resolver", "s100", redirect(to: 101))
        let refusal = "has more than 100 redirects in a row"
        #expect(try shelf.conflict("resolver", "s0", redirect(to: 1)) == #"discovery chain "s0" \#(refusal)"#)
        #expect(try shelf.conflict("resolver", "s101", redirect(to: 102)) == #"discovery chain "s1" \#(refusal)"#)
        try shelf.write("resolver", "s0", redirect(to: 1))
        #expect(shelf.brokenChain("s0") == "")
        #expect(try shelf.conflict("resolver", "s101", #""ConnectTimeout":"1s""#) == "")
        // A chain with such a row is still protected against writes that break it.
        for number in 0...101 { try shelf.speak("http", "s\(number)") }
        try shelf.write("router", "s0", #""Routes":[{"Match":{"HTTP":{"PathPrefix":"/a"}}}]"#)
        #expect(shelf.brokenChain("s0") == "")
        let tcp = try ConfigEntry(#"{"Kind":"service-defaults","Name":"s0","Protocol":"tcp"}"#)
        #expect(shelf.registry.conflict(writing: tcp) != nil)
    }

    @Test func splittersAreNestedToALimit() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        for level in 0..<60 {
            try shelf.write("splitter", "s\(level)", #""Splits":[{"Weight":100,"Service":"s\#(level + 1)"}]"#)
        }
        #expect(shelf.brokenChain("s0") == #"discovery chain "s0" has more than 50 nested splitters"#)
        #expect(try shelf.chain("s10").lines.count == 2)
    }
}
