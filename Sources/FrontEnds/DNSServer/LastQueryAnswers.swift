import AccessPolicy
import DNSCodec
import Synchronization
import Units

/// A client agent's last answers for the prepared queries of other datacenters. No view has those, so these stand in while
/// no server responds. They are kept however rarely they are used, until they fill the limit.
final class LastQueryAnswers: Sendable {
    private struct Key: Hashable, Sendable {
        let question: DNSQuestion
        /// See `Caller.catalogRights`.
        let rights: [UInt8]
    }

    private struct Entry: Sendable {
        let packet: [UInt8]
        let asked: Instant
    }

    private let entries: Mutex<SizedCache<Key, Entry>> = Mutex(SizedCache(limit: 4 << 20))

    /// Each answer of a server replaces the last one, also an empty one. So a deleted query does not come back.
    func keep(_ packet: [UInt8], to question: DNSQuestion, for caller: Caller, asked: Instant) {
        let key = Key(question: question, rights: caller.catalogRights)
        let isNegative: Bool = DNSMessage.header(of: packet)?.responseCode != .noError
        self.entries.withLock {
            $0.store(
                Entry(packet: packet, asked: asked), for: key, bytes: packet.count + key.rights.count + 512,
                isMinor: isNegative)
        }
    }

    func answer(to question: DNSQuestion, for caller: Caller, oldest: Nanoseconds, at now: Instant) -> DNSMessage? {
        let key = Key(question: question, rights: caller.catalogRights)
        guard let last = self.entries.withLock({ $0.value(for: key) }), now.since(last.asked) <= oldest else {
            return nil
        }
        return try? DNSMessage(decoding: last.packet)
    }

    func removeAll() { self.entries.withLock { $0 = SizedCache(limit: $0.limit) } }
}
