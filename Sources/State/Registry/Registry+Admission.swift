import JSON
import Units

// The documents that say who may join and who is shut out. The module `Admission` writes them. The registry knows two things
// about them: a restore must not take them back, and a node that is shut out loses its rows in the same entry.
extension Registry {
    /// The feature level from which servers obey these documents.
    public static let admissionLevel: UInt32 = 5

    public static let joinTokenKind = "join-token"
    public static let joinKind = "join"
    /// A document of that kind with such a name binds a node's id to its key.
    public static let bindingPrefix: String = "key/"
    public static let revocationKind = "join-revocation"
    /// The name of such a document is the node's UUID.
    public static let shutOutKind = "shut-out"

    public static let admissionKinds = [Self.joinTokenKind, Self.joinKind, Self.revocationKind, Self.shutOutKind]
    /// Documents of these kinds stay through a restore.
    static let lastingKinds = Self.admissionKinds

    /// Changes whenever an answer of `binds` may change. The term tells the states of two recoveries apart.
    public var bindingsVersion: UInt128 {
        UInt128(self.appliedTerm.rawValue) << 64 | UInt128(self.documentIndex(Self.joinKind))
    }

    /// True if the id belongs to a key with another hash.
    public func binds(_ id: NodeID, toOtherKeyThan hash: [UInt8]) -> Bool {
        self.documents.get(documentKey(Self.joinKind, Self.bindingPrefix + id.uuid)).map { !$0.body.starts(with: hash) }
            ?? false
    }

    /// The fields of a shut-out that the registry obeys.
    private struct ShutOut {
        let id: NodeID
        let name: String
        /// The leader revokes a server only after its removal. Before that, a majority may depend on it.
        let isServer: Bool
        let isLifted: Bool
        /// False for a server that had been removed before it was shut out.
        let mayReturn: Bool

        init?(_ document: Document) {
            guard document.kind == Registry.shutOutKind, let id = NodeID(uuid: document.name),
                case .object(let all)? = try? JSONValue.parse(document.body)
            else { return nil }
            let fields = JSONFields(all)
            self.id = id
            self.name = (try? fields.string("node")) ?? ""
            self.isServer = (try? fields.string("role")) == "server"
            self.isLifted = (try? fields.bool("isLifted")) ?? false
            self.mayReturn = !self.isServer || fields.has("address")
        }
    }

    /// A node's writes can be under way when it is shut out. They must not bring its rows back.
    func isShutOut(origin: UInt64) -> Bool {
        guard self.revoked.contains(origin), self.featureLevel >= Self.admissionLevel,
            let document = self.documents.get(documentKey(Self.shutOutKind, NodeID(origin).uuid))
        else { return false }
        return ShutOut(document)?.isLifted == false
    }

    /// Call it after a document was written.
    mutating func obeyShutOut(in document: Document, _ context: inout ApplyContext) {
        guard self.featureLevel >= Self.admissionLevel, let shutOut = ShutOut(document) else { return }
        if !shutOut.isLifted {
            self.enforce(shutOut, &context)
        } else if shutOut.mayReturn {
            _ = self.revoked.remove(shutOut.id.rawValue)
        }
    }

    /// Call it after a restore. The backup may have the rows of a node that is shut out, and shut-outs that are new here.
    mutating func obeyShutOuts(_ context: inout ApplyContext) {
        guard self.featureLevel >= Self.admissionLevel else { return }
        for shutOut in self.documents(Self.shutOutKind).value.compactMap(ShutOut.init) where !shutOut.isLifted {
            self.enforce(shutOut, &context)
        }
    }

    private mutating func enforce(_ shutOut: ShutOut, _ context: inout ApplyContext) {
        if !shutOut.isServer { self.revoked.set(shutOut.id.rawValue, RevokedNode(name: shutOut.name)) }
        guard self.isRevoked(shutOut.id), let node = self.node(withID: shutOut.id.uuid).value else { return }
        self.removeNode(node.name, &context)
    }

    /// Lays this state's lasting documents over those of a backup. The backup's others stay, because new servers know
    /// nothing else. Those of another cluster go.
    func keepLastingDocuments(in restored: inout Registry) {
        guard self.featureLevel >= Self.admissionLevel else { return }
        // The document of a history has the name of its cluster's id.
        let own = Set(self.documents(Self.historyKind).value.map(\.name))
        let theirs = restored.documents(Self.historyKind).value.map(\.name)
        let isForeign = !own.isEmpty && !theirs.isEmpty && own.isDisjoint(with: theirs)
        for kind in Self.lastingKinds {
            for document in isForeign ? restored.documents(kind).value : [] {
                _ = restored.unloadDocument(documentKey(kind, document.name))
            }
            for document in self.documents(kind).value where !self.givesWay(document, to: restored) {
                restored.loadDocument(document)
            }
        }
    }

    /// New servers may have admitted another key under an id of the backup. That key must not get the node's rows.
    private func givesWay(_ document: Document, to restored: Registry) -> Bool {
        self.featureLevel >= Self.copiesLevel && document.name.hasPrefix(Self.bindingPrefix)
            && restored.documents.contains(documentKey(document.kind, document.name))
    }

    /// Older servers leave these documents out of their journals, and all servers must number the rows alike.
    func isJournaled(_ kind: String) -> Bool {
        self.featureLevel >= Self.admissionLevel || !Self.admissionKinds.contains(kind)
    }
}
