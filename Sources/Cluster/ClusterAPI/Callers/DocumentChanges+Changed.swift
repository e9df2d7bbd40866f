import Registry

extension DocumentChanges {
    /// Like `take`, without the unchanged documents.
    public mutating func takeChanged(from registry: Registry) -> (old: [Document], new: [Document]) {
        let found: (old: [Document], new: [Document]) = self.take(from: registry)
        var old: [String: Document] = Dictionary(found.old.lazy.map { ($0.name, $0) }) { first, _ in first }
        let new: [Document] = found.new.filter { document in
            guard old[document.name] == document else { return true }
            old[document.name] = nil
            return false
        }
        return (Array(old.values), new)
    }
}
