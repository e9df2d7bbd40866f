import AccessPolicy
import Migration
import Registry
import Testing

struct ConsulRollbackTests {
    private func token(at index: UInt64, _ edit: (inout AccessToken) -> Void = { _ in }) -> Document {
        var token: AccessToken = .init()
        token.id = "a"
        edit(&token)
        var document: Document = token.document
        document.modifyIndex = index
        return document
    }

    /// The last copy has Consul's index 10.
    private func isFound(_ document: Document, over stored: Document?) -> Bool {
        var (consul, copy): (Registry, Registry) = (.init(), .init())
        consul.load(document)
        if let stored { copy.load(stored) }
        return ConsulRollback.isFound(in: consul, copy: copy, index: 10, now: 100)
    }

    @Test func anOldRecordThatReturnsIsARollback() {
        let wider: Document = self.token(at: 5) { $0.roles = ["admin"] }
        let policy: Document = .init(kind: StoredAccessPolicy.kind, name: "p", body: [1], modifyIndex: 5)
        #expect(self.isFound(self.token(at: 10), over: nil))
        #expect(self.isFound(wider, over: self.token(at: 900)))
        #expect(self.isFound(policy, over: nil))
        #expect(!self.isFound(policy, over: policy))
    }

    @Test func anIntentionThatReturnsIsARollbackButADeletedOneIsNot() {
        func entry(at index: UInt64, _ sources: String...) -> Document {
            let rows = sources.map { #"{"Name":"\#($0)","Action":"allow"}"# }.joined(separator: ",")
            let body = #"{"Kind":"service-intentions","Name":"db","Sources":[\#(rows)]}"#
            return Document(kind: "service-intentions", name: "db", body: Array(body.utf8), modifyIndex: index)
        }
        #expect(self.isFound(entry(at: 5, "web"), over: nil))
        #expect(self.isFound(entry(at: 5, "web", "guest"), over: entry(at: 900, "web")))
        #expect(!self.isFound(entry(at: 5, "web"), over: entry(at: 900, "web", "guest")))
        #expect(!self.isFound(entry(at: 11, "web", "guest"), over: entry(at: 900, "web")))
    }

    @Test func aLowerIndexOrAnUnreadableStampIsSuspect() {
        func isSuspected(_ stamp: String?, at index: UInt64) -> Bool {
            var copy = Registry()
            if let stamp {
                copy.load(Document(kind: "migration", name: "copied", body: Array(stamp.utf8), modifyIndex: 5))
            }
            return ConsulRollback.isSuspected(in: Registry(), at: index, copy: copy, now: 100)
        }
        let stamp = #"{"time": 1, "consulIndex": 10, "isTorn": false}"#
        #expect(!isSuspected(nil, at: 10))
        #expect(!isSuspected(stamp, at: 10))
        #expect(isSuspected(stamp, at: 9))
        #expect(isSuspected("{", at: 10))
    }

    @Test func newLocalExpiredAndResealedTokensAreNoRollback() {
        let local: Document = self.token(at: 5) { $0.isLocal = true }
        let expired: Document = self.token(at: 5) { $0.expirationTime = 99 }
        let resealed: Document = self.token(at: 5) { $0.sealedSecret = "other" }
        for document in [self.token(at: 11), local, expired] { #expect(!self.isFound(document, over: nil)) }
        #expect(!self.isFound(resealed, over: self.token(at: 900)))
    }
}
