/// Checks a condition in release builds, too. If it is false, the process ends and prints the state, because a server
/// that continued could lose acknowledged writes. Use it for assumptions about our own code, never for outside input.
@inlinable
public func invariant(
    _ condition: @autoclosure () -> Bool,
    _ state: @autoclosure () -> String,
    file: StaticString = #fileID,
    line: UInt = #line
) {
    if !condition() {
        invariantBroken(state(), file: file, line: line)
    }
}

@usableFromInline
func invariantBroken(_ state: String, file: StaticString, line: UInt) -> Never {
    fatalError("invariant broken at \(file):\(line): \(state)")
}
