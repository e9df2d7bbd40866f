/// Finds the intended name for a misspelt one.
public enum Spelling {
    /// The number of letters that must be inserted, removed, changed, or swapped with their neighbour (optimal string
    /// alignment). `Int.max` for names of more than 128 bytes, because no valid name is that long.
    public static func distance(_ left: String, _ right: String) -> Int {
        let (left, right) = (Array(left.utf8), Array(right.utf8))
        if max(left.count, right.count) > 128 { return .max }
        var rows = [Array(0...right.count)]
        for (place, letter) in left.enumerated() {
            var row = [place + 1]
            for (column, other) in right.enumerated() {
                var best = min(
                    row[column] + 1, rows[place][column + 1] + 1, rows[place][column] + (letter == other ? 0 : 1))
                if place > 0, column > 0, letter == right[column - 1], left[place - 1] == other {
                    best = min(best, rows[place - 1][column - 1] + 1)
                }
                row.append(best)
            }
            rows.append(row)
        }
        return rows[left.count][right.count]
    }
}
