import AccessPolicy
import Audit
import DNSCodec
import Synchronization
import Units

/// True once rows were left out of an answer because the caller may not see them.
final class HiddenRows: Sendable {
    private let found = Atomic(false)
    var areSome: Bool { self.found.load(ordering: .relaxed) }
    func note() { self.found.store(true, ordering: .relaxed) }
}

extension DNSServer {
    /// A question is refused if its name exists, but not for the caller. The answer does not tell the difference, so the
    /// audit file does.
    /// - Parameter agent: the node that has forwarded the question. Nil if it came here directly.
    func auditRefusal(_ query: DNSMessage?, _ answer: [UInt8], _ asker: DNSAsker, from agent: String?) {
        guard let audit, let header = DNSMessage.header(of: answer), header.responseCode != .noError,
            let question = query?.questions.first
        else { return }
        var event = AuditEvent(.dns, .refused, action: "\(question.type)", resource: "\(question.name)".lowercased())
        event.accessor = asker.caller.accessor
        event.method = asker.caller.method
        event.address = IPAddress(bytes: asker.address).map { "\($0)" } ?? ""
        event.agent = agent ?? ""
        audit.write(event)
    }
}
