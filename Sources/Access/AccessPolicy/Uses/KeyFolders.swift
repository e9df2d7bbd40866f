import Units

/// A key, or a folder that stands for several keys.
public struct KeyOrFolder: Sendable, Equatable {
    /// The name of a folder ends with a slash.
    public var name: ByteKey
    /// How many keys a folder stands for. Nil for a key.
    public var keys: Int?
}

extension KeyOrFolder {
    /// Deeper folders are not looked at one by one.
    private static let deepest = 16

    /// Replaces keys by their folder where more than `most` keys or folders share it, the deepest folder first. Keys
    /// without a folder stay.
    public static func joined(_ keys: some Sequence<ByteKey>, most: Int) -> [KeyOrFolder] {
        let sorted = Set(keys).sorted()
        return self.joined(sorted[...], from: 0, depth: 0, most)
    }

    /// - Parameter start: the length of the folder that all these keys are in.
    private static func joined(
        _ keys: ArraySlice<ByteKey>, from start: Int, depth: Int, _ most: Int
    ) -> [KeyOrFolder] {
        var found: [KeyOrFolder] = []
        var place = keys.startIndex
        while place < keys.endIndex {
            let bytes = keys[place].bytes
            guard depth < self.deepest, let slash = bytes[start...].firstIndex(of: UInt8(ascii: "/")) else {
                found.append(KeyOrFolder(name: keys[place], keys: nil))
                place += 1
                continue
            }
            let folder = bytes[...slash]
            let end = keys[place...].firstIndex { !$0.bytes.starts(with: folder) } ?? keys.endIndex
            found += self.joined(keys[place..<end], from: slash + 1, depth: depth + 1, most)
            place = end
        }
        guard start > 0, found.count > most, let first = keys.first else { return found }
        return [KeyOrFolder(name: ByteKey(Array(first.bytes[..<start])), keys: keys.count)]
    }
}
