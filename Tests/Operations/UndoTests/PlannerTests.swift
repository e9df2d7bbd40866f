import JSON
import Registry
import Testing
import Undo
import Units

@Suite struct PlannerTests {
    private func entry(_ key: [UInt8], _ random: inout SplitMix64, index: UInt64) -> KVEntry {
        let size = [0, 1, 40, 700][Int(random.next() % 4)]
        return KVEntry(
            key: ByteKey(key), value: Array(repeating: UInt8(random.next() % 2), count: size), flags: random.next() % 2,
            lockIndex: 0, session: random.next() % 10 == 0 ? "held" : "", createIndex: 1, modifyIndex: index)
    }

    @Test(arguments: 1...40 as ClosedRange<UInt64>)
    func eachKeyHasOneOutcomeAndTransactionsKeepTheirLimits(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let overwrites = seed.isMultiple(of: 2)
        var planner = UndoPlanner(overwrites: overwrites, operationsMax: 4, bytesMax: 600)
        var wanted: [String: UInt64] = [:]
        for number in 0..<100 {
            let key = Array("k\(number)".utf8) + (number % 20 == 0 ? [0xFF] : [])
            let old = self.entry(key, &random, index: 1)
            let present = random.next() % 2 == 0 ? nil : self.entry(key, &random, index: UInt64(number + 2))
            planner.bringBack(old, over: present)
            let differs = present?.value != old.value || present?.flags != old.flags
            if differs, old.session.isEmpty, present.map({ overwrites && $0.session.isEmpty }) ?? true {
                wanted[old.key.description] = present?.modifyIndex ?? 0
            }
        }
        let plan = planner.finish()
        var written: [String: UInt64] = [:]
        for write in plan.Writes {
            let body = try Base64.decode(write.Body)
            guard write.Path == "/v1/txn" else {
                let name = try #require(write.Changes.first).Name
                #expect(write.Path.contains("?exact&cas=\(wanted[name] ?? 1)&"))
                written[name] = wanted[name]
                continue
            }
            #expect(body.count <= 600 && write.Changes.count <= 4)
            for operation in try JSONValue.parse(body).elements {
                let fields = try #require(operation.fields["KV"]).fields
                #expect(fields["Verb"] == .string("cas"))
                written[fields["Key"]?.text ?? ""] = fields["Index"]?.integer.map { UInt64($0) }
            }
        }
        #expect(written == wanted)
        #expect(wanted.count + plan.Conflicts.count + plan.Skipped.count + plan.Unchanged == 100)
    }

    @Test(arguments: ["", "key", "key:", "token:a", ":a", "Key:a"])
    func aSelectorNeedsAKindAndAName(text: String) {
        #expect(throws: RecordSelector.Invalid.self) { try RecordSelector(text) }
    }

    @Test(arguments: [
        ("config:service-intentions/web", true), ("intention:WEB", true), ("intention:we", false),
        ("intention:we*", true),
        ("config:service-intentions/", true), ("config:service-intentions", false), ("config:*", true),
        ("role:*", false), ("intention:*", false), ("config:service-intentions/*", false),
    ])
    func onlyAMarkedNameIsAPrefix(text: String, chooses: Bool) throws {
        let record = try #require(DocumentName(Document(kind: "service-intentions", name: "web", body: [])))
        #expect(try RecordSelector(text).chooses(record) == chooses)
    }
}
