/// Removes empty parts, `.` and `..`, like Go's `path.Clean`. The result begins with a slash, and keeps a final one.
public func cleanedPath(_ path: [UInt8]) -> [UInt8] {
    let slash: UInt8 = .init(ascii: "/")
    var isClean: Bool = path.first == slash
    for position in path.indices.dropFirst() where path[position - 1] == slash {
        if path[position] == slash || path[position] == UInt8(ascii: ".") { isClean = false }
    }
    if isClean { return path }
    var parts: [ArraySlice<UInt8>] = []
    for part in path.split(separator: slash) {
        if part.elementsEqual(".".utf8) { continue }
        if part.elementsEqual("..".utf8) { _ = parts.popLast() } else { parts.append(part) }
    }
    let joined: [UInt8] = [slash] + parts.joined(separator: [slash])
    return path.last == slash && joined.count > 1 ? joined + [slash] : joined
}
