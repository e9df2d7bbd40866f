import FoundationEssentials
import HCL
import MeshPolicy
import Protocol
import Registry
import TestSupport
import Testing

struct IntentionChangeTests {
    private static let id = "11111111-2222-3333-4444-555555555555"

    private func intention(
        _ source: String, _ destination: String = "api", _ action: Intention.Action = .allow, id: String = "",
        at time: String = "2025-01-01T00:00:00Z"
    ) -> Intention {
        Intention(
            source: source, destination: destination, rule: .action(action), legacyID: id, createdAt: time,
            updatedAt: time)
    }

    private func refusal(of change: IntentionChange, in shelf: Shelf) -> String? {
        do throws(ConfigEntryError) {
            _ = try shelf.registry.document(after: change)
            return nil
        } catch {
            return error.text
        }
    }

    // MARK: - The config entry after a change

    @Test(arguments: 1...10)
    func onlyTheIntentionsThatNameItsPeerDecideAboutACaller(seed: Int) throws {
        var random: SeededGenerator = .init(seed: UInt64(seed))
        var shelf: Shelf = .init()
        // By peer, source and destination.
        var model: [[String?]: Intention.Action] = [:]
        let peers: [String?] = [nil, "east", "west"]
        for _ in 0..<60 {
            var one: Intention = self.intention(random.pick(["web", "cron", "*"]), random.pick(["api", "*"]))
            let action: Intention.Action = random.pick(Intention.Action.allCases)
            one.rule = .action(action)
            one.peer = peers[random.below(peers.count)]
            let isKept: Bool = random.chance(60)
            _ = try shelf.make(
                isKept ? .put(one) : .remove(source: one.source, destination: one.destination, peer: one.peer))
            model[[one.peer, one.source, one.destination]] = isKept ? action : nil
            #expect(shelf.registry.allIntentions().value.count == model.count)
            let fallback: Intention.Action = random.pick(Intention.Action.allCases)
            for peer in peers {
                let order: [[String?]] = [
                    [peer, "web", "api"], [peer, "*", "api"], [peer, "web", "*"], [peer, "*", "*"],
                ]
                let written: [Intention.Action] = order.compactMap { model[$0] }
                let wanted: Intention.Action = written.first ?? (peer == nil ? fallback : .deny)
                let found: Intention.Action = shelf.registry.decision(
                    from: "web", at: peer, to: "api", request: nil, fallback: fallback
                ).value
                #expect(found == wanted)
                guard peer == nil else { continue }
                let isCallable: Bool = CallableServices(shelf.registry, fallback: fallback).admits(
                    from: "web", to: "api")
                #expect(isCallable == (wanted == .allow))
            }
        }
    }

    @Test func theFirstIntentionMakesTheEntryAndTheLastOneTakesItAway() throws {
        var shelf = Shelf()
        #expect(try shelf.make(.put(self.intention("web", "API"))))
        #expect(shelf.list == ["web>API allow"])
        #expect(shelf.registry.configEntry(.serviceIntentions, "api").value?.name == "API")
        #expect(try shelf.make(.put(self.intention("cron", "api", .deny))))
        #expect(shelf.list == ["cron>API deny", "web>API allow"])
        #expect(try shelf.make(.remove(source: "WEB", destination: "api")))
        #expect(try shelf.make(.remove(source: "cron", destination: "api")))
        #expect(shelf.registry.configEntry(.serviceIntentions, "api").value == nil)
    }

    @Test func whatIsSoAlreadyChangesNothing() throws {
        var shelf = Shelf()
        #expect(try !shelf.make(.remove(source: "web", destination: "api")))
        try shelf.make(.put(self.intention("web")))
        #expect(try !shelf.make(.put(self.intention("web", at: "2026-01-01T00:00:00Z"))))
        #expect(try !shelf.make(.remove(source: "cron", destination: "api")))
        #expect(try !shelf.make(.removeID(Self.id, destination: "api")))
    }

    @Test func anIntentionKeepsItsIDAndItsBeginning() throws {
        var shelf = Shelf()
        try shelf.make(.put(self.intention("web", id: Self.id)))
        try shelf.make(.put(self.intention("web", "api", .deny, at: "2026-01-01T00:00:00Z")))
        let found = try #require(shelf.registry.intention(withID: Self.id.uppercased()).value)
        #expect(found.rule == .action(.deny))
        #expect(found.createdAt == "2025-01-01T00:00:00Z" && found.updatedAt == "2026-01-01T00:00:00Z")
        #expect(shelf.registry.intention(from: "Web", toward: "API").value == found)
        #expect(shelf.registry.intention(from: "cron", toward: "api").value == nil)
    }

    @Test func oneSourceHasOneIntention() throws {
        var shelf = Shelf()
        let first = self.intention("web", id: Self.id)
        #expect(try shelf.make(.add(first)))
        // A repeated request.
        #expect(try !shelf.make(.add(first)))
        let duplicate =
            "duplicate intention found: ALLOW default/web => default/api (ID: \(Self.id), Precedence: 9)"
        #expect(self.refusal(of: .add(self.intention("WEB", id: "other")), in: shelf) == duplicate)
        let second = self.intention("cron", id: "22222222-2222-3333-4444-555555555555")
        try shelf.make(.add(second))
        #expect(self.refusal(of: .replace(second, by: self.intention("web")), in: shelf) == duplicate)
    }

    @Test func anIntentionMovesToAnotherSourceAndToAnotherDestination() throws {
        var shelf = Shelf()
        let old = self.intention("web", id: Self.id)
        try shelf.make(.add(old))
        try shelf.make(.replace(old, by: self.intention("cron", "api", .deny)))
        #expect(shelf.list == ["cron>api deny"])
        let moved = self.intention("cron", "db")
        #expect(!old.leads(to: moved.destination) && old.leads(to: "API"))
        try shelf.make(.replace(old, by: moved))
        try shelf.make(.removeID(Self.id, destination: "api"))
        #expect(shelf.list == ["cron>db allow"])
        #expect(shelf.registry.intention(withID: Self.id).value?.createdAt == old.createdAt)
    }

    @Test func aChangeThatDoesNotGoWithOtherEntriesIsRefused() throws {
        var wanted = self.intention("web")
        wanted.rule = .permissions([Permission(action: .allow, http: HTTPMatch(path: .prefix("/v1")))])
        var shelf = Shelf()
        #expect(
            self.refusal(of: .put(wanted), in: shelf)
                == #"service "api" has protocol "tcp", which is incompatible with L7 intentions permissions"#)
        try shelf.write(#"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#)
        #expect(try shelf.make(.put(wanted)))
    }

    /// Replacing the entry could allow sources that it denies.
    @Test func anEntryThatCanNotBeReadIsNotReplaced() throws {
        var shelf = Shelf()
        try shelf.apply { command in
            command.documentPut.kind = "service-intentions"
            command.documentPut.name = "api"
            command.documentPut.body = .init(Array("{".utf8))
        }
        #expect(
            self.refusal(of: .put(self.intention("web")), in: shelf)
                == #"the intentions for "api" were written by a newer version"#)
    }

    // MARK: - Drafts

    @Test func aDraftBecomesAnIntentionByTheRulesOfEntries() throws {
        let draft = IntentionDraft(
            source: "web", destination: "api", action: "allow", description: "d", meta: ["b": "2", "a": "1"])
        try draft.check()
        var expected = self.intention("web", at: "2025-02-03T04:05:06Z")
        expected.description = "d"
        expected.meta = ["a": "1", "b": "2"]
        #expect(try draft.intention(at: "2025-02-03T04:05:06Z") == expected)
        var wrong = draft
        wrong.action = "maybe"
        #expect(throws: ConfigEntryError.self) { try wrong.intention(at: "") }
    }

    @Test(
        arguments: [
            (IntentionDraft(source: "a", destination: "b", action: "deny"), nil),
            (
                IntentionDraft(source: "a", destination: "", action: "deny"),
                "1 error occurred:\n\t* DestinationName must be set\n\n"
            ),
            (
                IntentionDraft(source: "a*", destination: "*", type: "x"),
                "3 errors occurred:\n\t* SourceName: wildcard character '*' cannot be used with partial values\n"
                    + "\t* Action must be set to 'allow' or 'deny'\n\t* SourceType must be set to 'consul'\n\n"
            ),
            (IntentionDraft(source: "a", destination: "b", permissions: HCLValue(.list([]))), nil),
        ] as [(IntentionDraft, String?)])
    func consulsRulesForIntentionsWithAnIDAreChecked(_ draft: IntentionDraft, _ refusal: String?) {
        if let refusal {
            #expect(throws: ConfigEntryError.invalid(refusal)) { try draft.check() }
        } else {
            #expect(throws: Never.self) { try draft.check() }
        }
    }

    // MARK: - Decisions

    @Test func requestsToATCPServiceAreReadByNobody() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#)
        try shelf.write(
            #"{"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/v1"}}]}]}"#
        )
        let decide = { (shelf: Shelf, path: String?) in
            shelf.registry.decision(
                from: "web", to: "api", request: path.map { RequestFacts(method: "GET", path: $0) }, fallback: .allow)
        }
        #expect(decide(shelf, "/v1/a").value == .allow)
        #expect(decide(shelf, nil).value == .deny)
        let watch = decide(shelf, "/v1/a").watch
        // This state can result from a restored backup. The two entries can't be written one after the other.
        try shelf.delete(.serviceDefaults, "api")
        #expect(shelf.isTouched(watch))
        #expect(decide(shelf, "/v1/a").value == .deny)
        #expect(decide(Shelf(), "/v1/a").value == .allow)
    }
}

extension Shelf {
    /// - Returns: false if nothing had to be written.
    @discardableResult
    fileprivate mutating func make(_ change: IntentionChange) throws -> Bool {
        switch try self.registry.document(after: change) {
        case .keep: return false
        case .put(let document):
            #expect(document.name == change.documentName)
            try self.apply { command in
                command.documentPut.kind = document.kind
                command.documentPut.name = document.name
                command.documentPut.body = .init(document.body)
            }
        case .delete: try self.delete(.serviceIntentions, change.destination)
        }
        return true
    }

    /// The source, destination and action of each intention.
    fileprivate var list: [String] {
        self.registry.intentions().value.map { intention in
            guard case .action(let action) = intention.rule else { return "permissions" }
            return "\(intention.source)>\(intention.destination) \(action.rawValue)"
        }
    }
}
