/// Decides to which version a record goes back. Nil stands for a record that does not exist.
struct Reversal<Version> {
    typealias Step = (before: Version?, after: Version?)

    /// The version before the first change.
    let wanted: Version?
    /// The oldest version that can be reached without loss of another change. It may be the present one.
    private(set) var target: Version?
    /// True if another change keeps the record from going back to `wanted`.
    private(set) var hasConflict: Bool = false

    /// Contents are compared, not indexes. So a change that was undone is in nobody's way.
    /// - Parameter steps: the changes to undo, the oldest first. Others may have come between them.
    init(_ steps: [Step], present: Version?, overwrites: Bool, areSame: (Version?, Version?) -> Bool) {
        self.wanted = steps.isEmpty ? present : steps[0].before
        self.target = self.wanted
        guard !overwrites, !areSame(present, self.wanted), let last = steps.last else { return }
        var first: Int = steps.count - 1
        while first > 0, areSame(steps[first].before, steps[first - 1].after) { first -= 1 }
        self.target = areSame(present, last.after) ? steps[first].before : present
        self.hasConflict = !areSame(self.target, self.wanted)
    }
}
