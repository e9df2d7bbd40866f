import DNSCodec
import Registry
import Units

/// Groups of question types, by the address families that they accept.
struct AddressQuestions: OptionSet, Sendable {
    let rawValue: UInt8

    /// A questions.
    static let v4 = AddressQuestions(rawValue: 1)
    /// AAAA questions.
    static let v6 = AddressQuestions(rawValue: 2)
    /// SRV, ANY and all other questions that accept both families.
    static let either = AddressQuestions(rawValue: 4)
    static let all: AddressQuestions = [.v4, .v6, .either]
}

extension AddressQuestions {
    init(_ type: DNSRecordType) {
        switch type {
        case .a: self = .v4
        case .aaaa: self = .v6
        default: self = .either
        }
    }

    /// Prefers the tagged LAN addresses: first IPv6 if the question accepts it, then IPv4.
    fileprivate func choose(_ plain: String, tagged: (String) -> String?) -> String {
        if self != .v4, let address = tagged("lan_ipv6"), !address.isEmpty { return address }
        if self != .v6, let address = tagged("lan_ipv4"), !address.isEmpty { return address }
        return plain
    }
}

extension ResponderWork {
    func address(of node: Node, accepting questions: AddressQuestions) -> String {
        if self.translates, let wan = node.wanAddress {
            return questions.choose(wan) { node.taggedAddresses["wan" + $0.dropFirst(3)] }
        }
        return questions.choose(node.address) { node.taggedAddresses[$0] }
    }

    func address(of instance: ServiceHealth, accepting questions: AddressQuestions) -> String {
        let own = self.ownAddress(of: instance, accepting: questions)
        return own.isEmpty ? self.address(of: instance.node, accepting: questions) : own
    }

    /// "" if the instance uses the node's address.
    func ownAddress(of instance: ServiceHealth, accepting questions: AddressQuestions) -> String {
        if self.translates, let wan = instance.service.taggedWAN?.address, !wan.isEmpty { return wan }
        let tagged = instance.service.taggedAddresses
        let own = questions.choose(instance.service.address) { tag in tagged.first { $0.tag == tag }?.address }
        if self.isCircular, (try? DNSName(own)) == self.question.name,
            IPAddress(unmapping: self.address(of: instance.node, accepting: questions)) != nil
        {
            return ""
        }
        return own
    }
}
