import Units

// The document with the links to other datacenters. The module `Federation` writes it. A restore must neither end a link, nor
// open one that an operator has removed.
extension Registry {
    /// The feature level from which servers know links.
    public static let linksLevel: UInt32 = 7
    public static let linksKind: String = "links"
    public static let presentLinks: String = "present"
    /// The document of a restored backup. It grants nothing.
    public static let restoredLinks: String = "restored"
    /// Each peering has a document, which the module `Peering` writes. Without an alias it grants nothing.
    public static let peeringKind: String = "peering"

    public var hasLinksDocument: Bool { self.documents.contains(documentKey(Self.linksKind, Self.presentLinks)) }

    func keepLinks(in restored: inout Registry) {
        guard self.featureLevel >= Self.linksLevel else { return }
        let key: ByteKey = documentKey(Self.linksKind, Self.presentLinks)
        if var former = restored.unloadDocument(key) {
            former.name = Self.restoredLinks
            restored.loadDocument(former)
        }
        if let present = self.documents.get(key) { restored.loadDocument(present) }
        for var former in restored.documents(Self.peeringKind).value {
            former.alias = ""
            restored.loadDocument(former)
        }
        for present in self.documents(Self.peeringKind).value { restored.loadDocument(present) }
    }
}
