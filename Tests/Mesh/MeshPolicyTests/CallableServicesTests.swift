import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing

@Suite("What a service with redirected connections may call")
struct CallableServicesTests {
    private func callable(
        by source: String, among services: [String], _ shelf: Shelf, fallback: Intention.Action
    ) -> [String] {
        let found = shelf.registry.services(
            callableBy: source, among: services, CallableServices(shelf.registry, fallback: fallback),
            ChainView(datacenter: "dc1", trustDomain: "t"))
        return (found.present + found.absent).sorted()
    }

    @Test func theMostSpecificIntentionDecides() throws {
        var shelf = Shelf()
        try shelf.intentions(toward: "*", "web", "!*")
        try shelf.intentions(toward: "db", "!*", "Cron")
        try shelf.intentions(toward: "later", "web")
        #expect(self.callable(by: "Web", among: ["api", "db"], shelf, fallback: .allow) == ["api", "later"])
        #expect(self.callable(by: "cron", among: ["api", "db"], shelf, fallback: .allow) == ["db"])
    }

    /// The answers must be those of the rules that the destination itself applies.
    @Test func agreesWithTheRulesOfTheDestinations() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        try shelf.intentions(toward: "*", "a", "!*")
        try shelf.intentions(toward: "b", "*", "!a")
        try shelf.write(
            """
            {"Kind":"service-intentions","Name":"c","Sources":[
              {"Name":"b","Permissions":[{"Action":"allow","HTTP":{"PathExact":"/x"}}]},
              {"Name":"*","Permissions":[{"Action":"deny","HTTP":{"PathPrefix":"/"}}]}]}
            """)
        let all = ["a", "b", "c", "d"]
        for fallback in [Intention.Action.allow, .deny] {
            for source in all {
                let callable = CallableServices(shelf.registry, fallback: fallback)
                for destination in all {
                    let rules = shelf.registry.rules(toward: destination, fallback: fallback).value
                    let request = RequestFacts(method: "GET", path: "/x")
                    let entries = shelf.registry.configEntries(.serviceIntentions).value
                    #expect(DestinationRules(toward: destination, in: entries, fallback: fallback) == rules)
                    if rules.decide(from: source, request: request) == .allow {
                        #expect(callable.admits(from: source, to: destination), "\(source) → \(destination)")
                    }
                }
            }
        }
        #expect(!CallableServices(shelf.registry, fallback: .deny).admits(from: "a", to: "c"))
    }

    @Test func anEntryThatCannotBeReadAdmitsNobody() throws {
        var shelf = Shelf()
        try shelf.apply { command in
            command.documentPut.kind = "service-intentions"
            command.documentPut.name = "api"
            command.documentPut.body = .init(Array("{".utf8))
        }
        #expect(self.callable(by: "web", among: ["api", "db"], shelf, fallback: .allow) == ["db"])
    }

    @Test func namesThatLeadToAService() throws {
        var shelf = Shelf()
        try shelf.intentions(toward: "api", "web")
        try shelf.write(#"{"Kind":"service-resolver","Name":"front","Redirect":{"Service":"api"}}"#)
        try shelf.write(#"{"Kind":"service-resolver","Name":"back","Redirect":{"Service":"db"}}"#)
        try shelf.write(#"{"Kind":"terminating-gateway","Name":"exit","Services":[{"Name":"bank"},{"Name":"*"}]}"#)
        #expect(self.callable(by: "web", among: ["db"], shelf, fallback: .deny) == ["api", "front"])
        try shelf.intentions(toward: "bank", "web")
        #expect(self.callable(by: "web", among: ["db"], shelf, fallback: .deny) == ["api", "bank", "front"])
    }

    @Test func aVirtualAddressIsKnownBeforeItIsAssigned() throws {
        var shelf = Shelf()
        let first = VirtualAddress(for: "api", attempt: 0)
        #expect(shelf.registry.virtualAddresses(of: ["api"]) == ["api": first])
        // Somebody else has it, so the first question will assign another one.
        let document = first.document(of: "other")
        try shelf.apply { command in
            command.documentPut.kind = document.kind
            command.documentPut.name = document.name
            command.documentPut.alias = document.alias
            command.documentPut.body = .init(document.body)
        }
        #expect(shelf.registry.virtualAddresses(of: ["api", "other"]) == ["other": first])
    }
}
