import HTTPAPI
import TestSupport
import Testing

@Suite(.inOneRole("the role is one of the facts")) struct RequestPlanTests {
    private static var all: [RequestPlan.Facts] {
        var all = [RequestPlan.Facts()]
        func vary<Value>(_ field: WritableKeyPath<RequestPlan.Facts, Value>, _ values: [Value]) {
            all = all.flatMap { facts in
                values.map { value in
                    var facts = facts
                    facts[keyPath: field] = value
                    return facts
                }
            }
        }
        vary(\.needsServer, [false, true])
        vary(\.acceptsView, [false, true])
        vary(\.isCached, [false, true])
        vary(\.datacenter, RequestPlan.Facts.Datacenter.allCases)
        vary(\.peer, RequestPlan.Facts.Peer.allCases)
        vary(\.relay, RequestPlan.Facts.Relay.allCases)
        return all
    }

    @Test func rowsComeOnlyFromThePlaceThatWasNamed() {
        for facts in Self.all {
            let isRight =
                switch RequestPlan(facts) {
                case .handler, .handlerAfterRelay, .view: facts.datacenter == .own && facts.peer == .absent
                case .datacenterView: facts.datacenter == .followed && facts.peer == .absent
                case .peerView: facts.datacenter == .own && facts.peer != .absent
                case .datacenter: facts.datacenter != .own
                case .relay: facts.datacenter == .own && facts.relay == .ahead
                case .server: facts.needsServer
                }
            #expect(isRight, "\(facts)")
        }
        #expect(Set(Self.all.map(RequestPlan.init)) == Set(RequestPlan.allCases))
    }

    @Test func anAgentAnswersOnlyFromAViewThatTheRequestAccepts() {
        for facts in Self.all where facts.needsServer && facts.datacenter != .followed {
            let plan = RequestPlan(facts)
            #expect(plan == .server || facts.acceptsView && [.view, .peerView].contains(plan), "\(facts)")
            #expect(plan.authorizesHere == (plan != .server))
            #expect(plan.countsForRates(atServer: false) == (plan == .server))
        }
    }

    @Test func duringAMigrationOnlyCachedReadsGoAroundTheRelay() {
        for facts in Self.all where facts.relay == .ahead && facts.datacenter == .own {
            let isCached = facts.needsServer && facts.acceptsView && facts.isCached && facts.peer == .absent
            #expect(RequestPlan(facts).authorizesHere == isCached, "\(facts)")
        }
    }
}
