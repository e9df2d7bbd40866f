import Registry

/// One change of the intentions toward one destination.
public enum IntentionChange: Sendable, Equatable {
    /// Adds the intention, or replaces the one with the same source.
    case put(Intention)
    /// Refused if there is already an intention with the same source.
    case add(Intention)
    /// The second intention replaces the first and gets its id. If its destination is a different one, the first
    /// intention stays at the old destination until `removeID` removes it there.
    case replace(Intention, by: Intention)
    case remove(source: String, destination: String, peer: String? = nil)
    case removeID(String, destination: String)

    public var destination: String {
        switch self {
        case .put(let wanted), .add(let wanted), .replace(_, by: let wanted): wanted.destination
        case .remove(_, let destination, _), .removeID(_, let destination): destination
        }
    }

    /// The name of the document that this changes.
    public var documentName: String { ConfigEntry.documentName(self.destination) }

    /// - Returns: false if nothing has to be changed.
    fileprivate func apply(to intentions: inout [Intention]) throws(ConfigEntryError) -> Bool {
        switch self {
        case .put(let wanted): return intentions.put(wanted)
        case .add(let wanted):
            guard let other = intentions.first(where: { $0.comes(from: wanted.source, at: wanted.peer) }) else {
                return intentions.put(wanted)
            }
            // This is a repeated request, and the first attempt has already added the intention.
            if other.legacyID == wanted.legacyID { return false }
            throw .duplicate(of: other)
        case .replace(let existing, by: var wanted):
            wanted.legacyID = existing.legacyID
            wanted.createdAt = existing.createdAt
            if let other = intentions.first(where: { $0.comes(from: wanted.source, at: wanted.peer) }) {
                guard other.isNamed(existing.legacyID) else { throw .duplicate(of: other) }
            } else {
                intentions.removeAll { $0.isNamed(existing.legacyID) }
            }
            return intentions.put(wanted)
        case .remove(let source, _, let peer): return intentions.remove { $0.comes(from: source, at: peer) }
        case .removeID(let id, _): return intentions.remove { $0.isNamed(id) }
        }
    }
}

extension Registry {
    /// The result of a change for the destination's `service-intentions` entry.
    /// - Throws: why the change is refused, in Consul's words.
    public func document(after change: IntentionChange) throws(ConfigEntryError) -> DocumentChange {
        let document = self.document(ConfigEntry.Kind.serviceIntentions.rawValue, namedExactly: change.documentName)
        let entry = document.value.flatMap { ConfigEntry($0) }
        if document.value != nil, entry == nil {
            // Replacing the entry would delete intentions that this version can't read.
            throw .invalid("the intentions for \(quote(change.destination)) were written by a newer version")
        }
        var intentions = entry?.allIntentions ?? []
        guard try change.apply(to: &intentions) else { return .keep }
        let changed: ConfigEntry?
        do throws(ConfigEntryError) {
            changed = try ConfigEntry.holding(
                intentions, toward: entry?.name ?? change.destination, replacing: entry)
        } catch {
            throw .invalid(error.text)
        }
        guard let changed else { return .delete }
        if let conflict = self.conflict(writing: changed) { throw .invalid(conflict) }
        return .put(changed.document)
    }

    /// The intention with exactly this source and destination. Ignores intentions with `*`, even if they apply, too.
    public func intention(from source: String, at peer: String? = nil, toward destination: String) -> Answer<Intention?>
    {
        self.configEntry(.serviceIntentions, destination)
            .map { entry in entry?.allIntentions.first { $0.comes(from: source, at: peer) } }
    }

    /// - Parameter id: a UUID in upper or lower case.
    public func intention(withID id: String) -> Answer<Intention?> {
        self.configEntries(.serviceIntentions, mentioning: id).map { entries in
            entries.flatMap(\.intentions).filter { $0.isNamed(id) }.min(by: Intention.isAskedBefore)
        }
    }
}

extension ConfigEntryError {
    fileprivate static func duplicate(of intention: Intention) -> ConfigEntryError {
        let rule =
            switch intention.rule {
            case .action(let action): action.rawValue.uppercased()
            case .permissions(let permissions): "\(permissions.count) PERMISSIONS"
            }
        return .invalid(
            "duplicate intention found: \(rule) default/\(intention.source) => default/\(intention.destination) "
                + "(ID: \(intention.legacyID), Precedence: \(intention.precedence))")
    }
}

extension [Intention] {
    /// Adds the intention, or replaces the one with the same source. Returns false if it already exists unchanged.
    fileprivate mutating func put(_ wanted: Intention) -> Bool {
        guard let place = self.firstIndex(where: { $0.comes(from: wanted.source, at: wanted.peer) }) else {
            self.append(wanted)
            return true
        }
        let existing = self[place]
        var wanted = wanted
        if wanted.legacyID.isEmpty { wanted.legacyID = existing.legacyID }
        if !existing.createdAt.isEmpty { wanted.createdAt = existing.createdAt }
        if existing.says(wanted) { return false }
        self[place] = wanted
        return true
    }

    /// Returns false if there is no such intention.
    fileprivate mutating func remove(where isMeant: (Intention) -> Bool) -> Bool {
        let count = self.count
        self.removeAll(where: isMeant)
        return self.count != count
    }
}

extension Intention {
    fileprivate func comes(from source: String, at peer: String?) -> Bool {
        self.peer == peer && ConfigEntry.documentName(self.source) == ConfigEntry.documentName(source)
    }

    public func leads(to destination: String) -> Bool {
        ConfigEntry.documentName(self.destination) == ConfigEntry.documentName(destination)
    }

    fileprivate func isNamed(_ id: String) -> Bool { !self.legacyID.isEmpty && self.legacyID == id.lowercased() }

    /// Compares the contents, but not the times.
    fileprivate func says(_ other: Intention) -> Bool {
        self.rule == other.rule && self.description == other.description && self.meta == other.meta
            && self.legacyID == other.legacyID && self.source == other.source
    }
}
