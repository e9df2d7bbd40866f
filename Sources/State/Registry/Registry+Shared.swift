import PersistentMap
import Protocol
import Units

// The documents that all linked datacenters share. The primary keeps their lineage. At a secondary, only the copy can change
// them: no request, job or restore does. The module `Replication` makes the copy.
extension Registry {
    /// The kind of a primary's lineage, and of a secondary's position. The position's alias is the primary's name.
    public static let copyKind: String = "copy"
    public static let copyPosition: String = "position"
    /// The parts of a difference that is too large for one log entry. Their bodies are row streams.
    public static let copyPageKind: String = "copy-page"

    /// Apply depends on this list, so another kind needs a new feature level.
    public static let sharedKinds: [String] = [
        "acl-policy", "acl-role", "acl-state", Self.tokenKind, "api-gateway", Self.authorityKind,
        "file-system-certificate", "http-route", "ingress-gateway", "inline-certificate", "jwt-provider", "mesh",
        "proxy-defaults", "service-defaults", "service-intentions", "service-resolver", "service-router",
        "service-splitter", "tcp-route", "terminating-gateway",
    ]
    fileprivate static let sharedKindSet: Set<String> = Set(Self.sharedKinds)
    fileprivate static let tokenKind: String = "acl-token"
    fileprivate static let authorityKind: String = "connect-ca"
    fileprivate static let copiedAuthority: String = "primary"
    private static let positionKey: ByteKey = documentKey(Self.copyKind, Self.copyPosition)
    private static let lineageKey: ByteKey = documentKey(Self.copyKind, Lineage.name)

    /// Nil unless this cluster is a secondary datacenter.
    public var primaryDatacenter: String? {
        self.featureLevel >= Self.linksLevel ? self.documents.get(Self.positionKey)?.alias : nil
    }

    /// Nil until a secondary has asked in this history.
    public var lineage: Answer<Lineage?> {
        self.document(Self.copyKind, namedExactly: Lineage.name).map { $0.flatMap(Lineage.init) }
    }

    public var sharedDocuments: [Document] { Self.sharedKinds.flatMap { self.documents($0).value }.filter(\.isShared) }

    func demandOwn(_ document: Document?, _ context: ApplyContext) throws(CommandFailure) {
        guard let document, !context.isShared, Self.sharedKindSet.contains(document.kind),
            let primary = self.primaryDatacenter, document.isShared
        else { return }
        throw .invalid("only the primary datacenter can change this: \(primary)")
    }

    /// Call it after each change of a document. An auth method counts, because its tokens end with it.
    mutating func extendLineage(by document: Document, _ context: inout ApplyContext) {
        let isSource: Bool = document.kind == Self.authorityKind || document.kind == "acl-auth-method"
        guard isSource || Self.sharedKindSet.contains(document.kind), self.featureLevel >= Self.linksLevel,
            let stored = self.documents.get(Self.lineageKey), stored.modifyIndex != context.index,
            isSource || document.isShared, var lineage = Lineage(stored)
        else { return }
        // Two pasts differ in their time, or in what they have written.
        let id: UInt64 = context.now ^ UInt64(truncatingIfNeeded: self.documents.hash)
        lineage.noteChange(at: context.index, term: self.appliedTerm.rawValue, id: id)
        var next: Document = lineage.document
        next.createIndex = stored.createIndex
        self.loadDocument(next)
        self.noteDocument(Self.lineageKey, of: Self.copyKind, &context)
    }

    mutating func forgetLineage() { _ = self.unloadDocument(Self.lineageKey) }

    /// The rows of the pages that a copy names.
    func pages(of copy: LogCopy) throws(RegistryError) -> [Registry] {
        try copy.conditions.filter { $0.kind == Self.copyPageKind }.map { page throws(RegistryError) in
            try Registry(encodedRows: self.documents.get(documentKey(page.kind, page.name))?.body ?? [])
        }
    }

    mutating func dropPages(_ context: inout ApplyContext) {
        for page in self.documents(Self.copyPageKind).value {
            self.dropDocument(documentKey(page.kind, page.name), &context)
        }
    }

    /// A backup brings no lineage and no position. A secondary keeps its copy, which must never go back.
    public func keepCopy(in restored: inout Registry) {
        guard self.featureLevel >= Self.linksLevel else { return }
        let position: Document? = self.documents.get(Self.positionKey)
        let dropped: [Document] =
            [Self.copyKind, Self.copyPageKind].flatMap { restored.documents($0).value }
            + (position == nil ? [] : restored.sharedDocuments)
        for document in dropped { _ = restored.unloadDocument(documentKey(document.kind, document.name)) }
        _ = restored.unloadDocument(documentKey(Self.authorityKind, Self.copiedAuthority))
        guard let position else { return }
        // The own CA belongs to the copied roots.
        for document in [position] + self.sharedDocuments + self.documents(Self.authorityKind).value {
            if let other = restored.documentAliases.get(documentKey(document.kind, document.alias)) {
                _ = restored.unloadDocument(other)
            }
            restored.loadDocument(document)
        }
    }
}

extension Document {
    /// True if a secondary datacenter takes such a document from its primary.
    public var isShared: Bool {
        switch self.kind {
        case Registry.tokenKind: !self.hasField(Self.localMark)
        case Registry.authorityKind: self.name == Registry.copiedAuthority
        default: Registry.sharedKindSet.contains(self.kind)
        }
    }

    private static let localMark: [UInt8] = Array(#""isLocal":true"#.utf8)

    /// Searches a JSON body without parsing it. Within a user's text, each quotation mark has a backslash before it.
    /// - Parameter mark: the field's name in quotation marks, the colon, and perhaps the value.
    public func hasField(_ mark: [UInt8]) -> Bool {
        self.body.indices.contains { self.body[$0] == mark.first && self.body[$0...].starts(with: mark) }
    }
}
