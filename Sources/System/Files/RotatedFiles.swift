import Glibc

/// A file and its predecessors, named as by Consul: `audit.json` is the current one, and `audit-NANOSECONDS.json` are older.
/// All calls block.
public struct RotatedFiles: Sendable {
    public let path: String
    private let folder: String
    private let stem: String
    private let ending: String
    private let digits: ClosedRange<Int>

    /// - Parameters:
    ///   - defaultEnding: that of the older files, if the name has none.
    ///   - digits: how long the number in the name of an older file may be.
    public init(_ path: String, defaultEnding: String = "", digits: ClosedRange<Int> = 19...19) {
        let start: String.Index = path.lastIndex(of: "/").map { path.index(after: $0) } ?? path.startIndex
        let dot: String.Index? = path[start...].lastIndex(of: ".")
        (self.path, self.digits) = (path, digits)
        self.folder = String(path[..<start])
        self.stem = String(path[start..<(dot ?? path.endIndex)])
        self.ending = dot.map { String(path[$0...]) } ?? defaultEnding
    }

    /// The paths, oldest first.
    public var older: [String] {
        let names: [String] = (try? Folder.names(in: self.folder.isEmpty ? "." : self.folder)) ?? []
        return names.filter { name in
            guard name.hasPrefix("\(self.stem)-"), name.hasSuffix(self.ending) else { return false }
            let time: Substring.UTF8View = name.dropFirst(self.stem.count + 1).dropLast(self.ending.count).utf8
            return self.digits.contains(time.count)
                && time.allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
        }.map { self.folder + $0 }
    }

    /// Makes the current file an older one, if there is one.
    /// - Parameter time: in nanoseconds since 1970.
    public func rotate(at time: UInt64) throws(FileFailure) {
        if rename(self.path, "\(self.folder)\(self.stem)-\(time)\(self.ending)") != 0, errno != ENOENT {
            throw FileFailure("rename", self.path)
        }
    }

    public func removeOlder(keeping count: Int) {
        for path in self.older.dropLast(count) { unlink(path) }
    }
}
