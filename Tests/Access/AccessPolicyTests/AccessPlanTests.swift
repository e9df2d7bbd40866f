import AccessPolicy
import Testing
import Units

/// Policies from what was used.
@Suite struct AccessPlanTests {
    private func plan(_ questions: [AccessQuestion], mostKeys: Int = 10) -> AccessPlan {
        AccessPlan(questions.map { AccessUse(AccessUser(accessor: "a"), $0) }, mostKeys: mostKeys)
    }

    @Test("The text of a plan allows each use after it was parsed, and not more")
    func exact() throws {
        let questions: [AccessQuestion] = [
            .read(.key, "a"), .write(.key, "b"), .read(.service, "web"), .write(.intention, "api"), .read(.operator),
            .init(.read, .node, .all), .write(.session, "n1"), .write(.acl), .read(.query, "q"), .write(.event, "e"),
            .init(.read, .key, .beneath(ByteKey("list/"))), .read(.intention, "db"), .read(.agent, "n1"),
        ]
        let plan = self.plan(questions)
        let rights = try AccessRights(texts: [plan.rules.text])
        for question in questions { #expect(rights.permits(question), "\(question.text) by \(plan.rules.text)") }
        let others: [AccessQuestion] = [
            .write(.key, "a"), .read(.key, "c"), .read(.key, "ab"), .write(.service, "web"), .write(.service, "api"),
            .write(.operator), .write(.node, "n1"), .read(.session, "n2"), .write(.key, "list/a"),
            .write(.intention, "web"),
        ]
        for question in others { #expect(!rights.permits(question), "\(question.text) by \(plan.rules.text)") }
        #expect(plan.notes.isEmpty)
    }

    @Test("Many keys of a folder get one rule, and the plan says so")
    func folders() throws {
        let keys = (0..<12).map { AccessQuestion.read(.key, "app/\($0)") }
        let plan = self.plan(keys + [.write(.key, "app/3"), .read(.key, "other/1")])
        #expect(
            plan.rules.text == """
                key_prefix "app/" {
                  policy = "read"
                }
                key "app/3" {
                  policy = "write"
                }
                key "other/1" {
                  policy = "read"
                }

                """)
        #expect(plan.notes == ["app/: 12 keys were used here, so the rule is for the whole prefix."])
    }

    @Test("A narrow rule never takes away what a wider one gives")
    func overlap() throws {
        let questions: [AccessQuestion] = [
            .init(.write, .key, .beneath(ByteKey("a/"))), .read(.key, "a/b"),
            .init(.read, .key, .beneath(ByteKey("a/b/"))),
            .init(.read, .service, .all), .write(.intention, "web"), .write(.service, "api"), .write(.intention, "api"),
        ]
        let rights = try AccessRights(texts: [self.plan(questions).rules.text])
        for question in questions + [.write(.key, "a/b"), .write(.key, "a/b/c")] {
            #expect(rights.permits(question), "\(question.text) by \(self.plan(questions).rules.text)")
        }
    }

    @Test("Random uses are always allowed by their own plan")
    func random() throws {
        var random = SplitMix64(seed: 5)
        let names = ["", "a", "a/", "a/b", "a/b/c", "b", "*", "é\"\n", "${x}"]
        for _ in 0..<300 {
            let questions = (0..<Int(random.next() % 12 + 1)).map { _ -> AccessQuestion in
                let resource = AccessResource.allCases[Int(random.next() % UInt64(AccessResource.allCases.count))]
                let action: AccessAction =
                    random.next() % 2 == 0 ? .write : resource == .key && random.next() % 2 == 0 ? .list : .read
                let name = ByteKey(names[Int(random.next() % UInt64(names.count))])
                if resource.isSingle { return .init(action, resource, .single) }
                let scopes: [AccessQuestion.Scope] = [.named(name), .beneath(name), .all]
                return .init(action, resource, scopes[Int(random.next() % 3)])
            }
            let text = self.plan(questions, mostKeys: 2).rules.text
            let rights = try AccessRights(texts: [text])
            for question in questions { #expect(rights.permits(question), "\(question.text) by \(text)") }
        }
    }
}
