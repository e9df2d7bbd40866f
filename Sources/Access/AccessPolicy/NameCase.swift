import Units

/// Which spellings of a name mean the same row. Rights compare names as the rows do. Otherwise `VAULT` would be a way around the
/// rules for `vault`.
enum NameCase: Sendable {
    /// Names match only if they have the same bytes.
    case exact
    /// A to Z count as a to z.
    case ascii
    /// All capitals count as their small letters.
    case unicode

    /// The one spelling that stands for all spellings of the name.
    @inline(__always)
    func folded(_ name: ByteKey) -> ByteKey {
        switch self {
        case .exact: name
        case .ascii: name.bytes.contains(where: Self.isCapital) ? Self.asciiLowercased(name) : name
        case .unicode: ByteKey(name.description.lowercased())
        }
    }

    private static func isCapital(_ byte: UInt8) -> Bool { byte &- 0x41 < 26 }

    private static func asciiLowercased(_ name: ByteKey) -> ByteKey {
        ByteKey(name.bytes.map { self.isCapital($0) ? $0 | 0x20 : $0 })
    }
}

extension AccessResource {
    var nameCase: NameCase {
        switch self {
        // The names of services and of nodes, as the catalog, config entries and certificates compare them.
        case .agent, .intention, .node, .service, .session: .ascii
        case .query: .unicode
        case .acl, .event, .key, .keyring, .mesh, .operator, .peering: .exact
        }
    }
}

extension AccessRules.Match {
    func folded(for resource: AccessResource) -> AccessRules.Match {
        switch self {
        case .single: self
        case .exactly(let name): .exactly(resource.nameCase.folded(name))
        case .beginning(let name): .beginning(resource.nameCase.folded(name))
        }
    }
}

extension AccessQuestion {
    /// The question in a form that is the same for all spellings of the name.
    var folded: AccessQuestion {
        switch self.scope {
        case .single, .any, .all: self
        case .named(let name): .init(self.action, self.resource, .named(self.resource.nameCase.folded(name)))
        case .beneath(let name): .init(self.action, self.resource, .beneath(self.resource.nameCase.folded(name)))
        }
    }
}
