/// Who needs what. A user states all of its needs at once, so nobody counts users.
struct Needs<Need: Hashable & Sendable>: Sendable {
    private var byUser: [String: [Need]] = [:]
    private var byNeed: [Need: Set<String>] = [:]

    func of(_ user: String) -> [Need] { self.byUser[user] ?? [] }

    func users(of need: Need) -> Set<String> { self.byNeed[need] ?? [] }

    func contains(_ need: Need) -> Bool { self.byNeed[need] != nil }

    /// Returns the needs that got their first user, and those that lost their last one. Both keep the user's order.
    mutating func replace(_ needs: [Need], of user: String) -> (added: [Need], dropped: [Need]) {
        let (old, new): ([Need], Set<Need>) = (self.of(user), Set(needs))
        self.byUser[user] = needs.isEmpty ? nil : needs
        var (added, dropped): ([Need], [Need]) = ([], [])
        for need in needs {
            if !self.contains(need) { added.append(need) }
            self.byNeed[need, default: []].insert(user)
        }
        for need in old where !new.contains(need) {
            self.byNeed[need]?.remove(user)
            if self.byNeed[need]?.isEmpty == true { dropped.append(need) } else { continue }
            self.byNeed[need] = nil
        }
        return (added, dropped)
    }
}
