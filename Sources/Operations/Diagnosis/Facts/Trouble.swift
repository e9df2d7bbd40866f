import AccessPolicy

/// Something that is wrong on one node, server or client agent.
public struct Trouble: Sendable, Equatable, Codable {
    /// The comments say what `object` is.
    public enum Kind: String, Sendable, Codable, CaseIterable {
        /// The data directory.
        case diskFull, diskLow
        /// Nothing. The second kind is for the last day.
        case certificateExpiring, certificateEnding
        /// A service.
        case leafExpiring, plainConnections
        /// Nothing.
        case nameTaken, syncStuck
        /// The id of a service or check.
        case registrationDenied, registrationRefused
        /// The token's key in `acl.tokens`.
        case ownTokenRefused
        /// The client's address.
        case clientTokenRefused
        /// The client agent through which the caller's requests come; "" for none.
        case callerSlowed
        /// The id of the proxy.
        case proxyRefused, proxyIncomplete, proxyAbsent, proxyOutdated, proxyAwaitsRemote, proxyDrains
        /// The address of a server that a client agent can't call.
        case serverSilent
        /// Nothing.
        case serversWentBack
        /// A newer node has told it.
        case unknown

        public init(from decoder: any Decoder) throws {
            self = Kind(rawValue: try decoder.singleValueContainer().decode(String.self)) ?? .unknown
        }
    }

    public var kind: Kind
    public var object: String
    /// A clause in lower case.
    public var detail: String
    /// The services that the texts tell of.
    public var services: [String]

    public init(_ kind: Kind, _ object: String = "", _ detail: String, services: [String] = []) {
        self.kind = kind
        self.object = object
        self.detail = detail
        self.services = services.filter { !$0.isEmpty }
    }
}

extension [Trouble] {
    private static let mostOfKind: Int = 4
    private static let longestText: Int = 400

    /// What a server keeps of an agent's list.
    public var bounded: [Trouble] {
        func cut(_ text: String) -> String { String(decoding: text.utf8.prefix(Self.longestText), as: UTF8.self) }
        return Trouble.Kind.allCases.flatMap { kind in self.filter { $0.kind == kind }.prefix(Self.mostOfKind) }.map {
            Trouble($0.kind, cut($0.object), cut($0.detail), services: $0.services.prefix(2).map(cut))
        }
    }

    /// An operator learns that an agent can't write the catalog, even if the service's name stays hidden.
    public func seen(by caller: Caller) -> [Trouble] {
        self.compactMap { trouble in
            if trouble.kind == .callerSlowed {
                let seesNode: Bool = trouble.object.isEmpty || caller.permits(.read(.node, trouble.object))
                if seesNode, caller.permits(.init(.read, .acl, .single)) { return trouble }
                return Trouble(.callerSlowed, "", "its name needs acl:read and node:read")
            }
            if trouble.services.allSatisfy({ caller.permits(.read(.service, $0)) }) { return trouble }
            guard trouble.kind == .registrationDenied || trouble.kind == .registrationRefused else { return nil }
            return Trouble(trouble.kind, "", "it is a service that your token may not read")
        }
    }
}

extension Trouble {
    /// Nil if there is enough space. A tenth of a large disk lasts long, and so do 5 GiB of a small one.
    public init?(disk folder: String, free: UInt64, of total: UInt64) {
        guard free < min(total / 10, 5 << 30) else { return nil }
        let detail: String = "\(Words.size(free)) of \(Words.size(total)) are free for \(folder)"
        self.init(free < 64 << 10 ? .diskFull : .diskLow, folder, detail)
    }
}
