import Units

// Normalises paths in the same way as Envoy (see its documentation of `normalize_path`: RFC 3986 §6 with the rules of
// browsers). Details that the documentation does not mention were found by testing Envoy 1.40 with random paths.

extension RequestNormalization {
    /// The normalised path with its query; nil when the request is rejected.
    func apply(toPath target: String) -> String? {
        // Envoy rejects fragments and characters that must always be escaped.
        if target.utf8.contains(where: { $0 == UInt8(ascii: "#") || $0 <= 0x20 || $0 >= 0x7F }) { return nil }
        let bytes = Array(target.utf8)
        let queryStart = bytes.firstIndex(of: UInt8(ascii: "?")) ?? bytes.endIndex
        var path = Array(bytes[..<queryStart])
        if self.escapedSlashes != .keep {
            let unescaped = Self.unescapingSlashes(path)
            if unescaped != path, self.escapedSlashes != .unescape { return nil }
            path = unescaped
        }
        var writer = PathWriter()
        guard writer.write(Self.droppingDotParameters(path)) else { return nil }
        path = self.mergesSlashes ? Self.mergingSlashes(writer.output) : writer.output
        return String(decoding: path + bytes[queryStart...], as: UTF8.self)
    }

    /// Decodes ASCII characters. The remaining escapes are bytes of longer characters.
    static func unescapingLetters(_ path: [UInt8]) -> [UInt8] { self.unescaping(path) { $0 < 0x80 } }

    private static func unescapingSlashes(_ path: [UInt8]) -> [UInt8] {
        self.unescaping(path) { $0 == UInt8(ascii: "/") || $0 == UInt8(ascii: "\\") }
    }

    private static func unescaping(_ path: [UInt8], where isWanted: (UInt8) -> Bool) -> [UInt8] {
        var output: [UInt8] = []
        var place = 0
        while place < path.count {
            if let value = escapedByte(path, at: place), isWanted(value) {
                output.append(value)
                place += 3
            } else {
                output.append(path[place])
                place += 1
            }
        }
        return output
    }

    /// Some servers treat text after a semicolon as a parameter, so for them `..;x` means `..`.
    private static func droppingDotParameters(_ path: [UInt8]) -> [UInt8] {
        let (slash, dot, semicolon) = (UInt8(ascii: "/"), UInt8(ascii: "."), UInt8(ascii: ";"))
        if !path.contains(semicolon) { return path }
        let segments = path.split(separator: slash, omittingEmptySubsequences: false).map { segment in
            let dots = segment.prefix { $0 == dot }
            let isDots = (1...2).contains(dots.count) && segment.dropFirst(dots.count).first == semicolon
            return isDots ? dots : segment
        }
        return Array(segments.joined(separator: [slash]))
    }

    private static func mergingSlashes(_ path: [UInt8]) -> [UInt8] {
        let slash = UInt8(ascii: "/")
        guard zip(path, path.dropFirst()).contains(where: { $0 == slash && $1 == slash }) else { return path }
        // A path that consists only of slashes becomes two slashes, not one. Envoy does this, and rules must see the same path.
        let segments = path.split(separator: slash)
        return (path.first == slash ? [slash] : []) + segments.joined(separator: [slash])
            + (path.last == slash ? [slash] : [])
    }
}

/// The byte of an escape `%XX`; nil when there is no escape at this position.
private func escapedByte(_ path: [UInt8], at place: Int) -> UInt8? {
    guard place + 2 < path.count, path[place] == UInt8(ascii: "%"), let high = hexDigit(path[place + 1]),
        let low = hexDigit(path[place + 2])
    else { return nil }
    return high << 4 | low
}

/// Removes `.` and `..`, decodes unnecessary escapes, and adds missing ones.
private struct PathWriter {
    private(set) var output: [UInt8] = []
    /// The position of a `%` that did not begin an escape.
    private var loosePercent: Int?

    /// Returns false for a path with a zero byte.
    mutating func write(_ path: [UInt8]) -> Bool {
        var place = 0
        if path.first != UInt8(ascii: "/") && path.first != UInt8(ascii: "\\") { self.output.append(UInt8(ascii: "/")) }
        while place < path.count {
            if let length = Self.dot(path, at: place) {
                place = self.writeDot(path, after: place + length)
                continue
            }
            switch path[place] {
            case 0: return false
            case UInt8(ascii: "\\"): self.output.append(UInt8(ascii: "/"))
            case UInt8(ascii: "%"):
                guard let value = escapedByte(path, at: place) else {
                    self.loosePercent = self.output.count
                    self.output.append(UInt8(ascii: "%"))
                    break
                }
                if value == 0 { return false }
                if Self.isUnreserved(value) {
                    self.output.append(value)
                    self.escapeLoosePercent(before: place + 3 < path.count ? path[place + 3] : nil)
                } else {
                    self.output += path[place...place + 2]
                }
                place += 2
            case let byte where Self.mustBeEscaped(byte): self.escape(byte)
            case let byte: self.output.append(byte)
            }
            place += 1
        }
        return true
    }

    /// The length of a dot, literal or escaped; nil when there is none.
    private static func dot(_ path: [UInt8], at place: Int) -> Int? {
        guard place < path.count else { return nil }
        if path[place] == UInt8(ascii: ".") { return 1 }
        return escapedByte(path, at: place) == UInt8(ascii: ".") ? 3 : nil
    }

    /// Returns the next position to read.
    private mutating func writeDot(_ path: [UInt8], after place: Int) -> Int {
        let isSegmentEnd = { (place: Int) in
            place >= path.count || path[place] == UInt8(ascii: "/") || path[place] == UInt8(ascii: "\\")
        }
        if self.output.last == UInt8(ascii: "/") {
            if isSegmentEnd(place) { return place + 1 }
            if let second = Self.dot(path, at: place), isSegmentEnd(place + second) {
                self.removeSegment()
                return place + second + 1
            }
        }
        self.output.append(UInt8(ascii: "."))
        return place
    }

    /// Removes the last segment. The output ends with a slash before and after.
    private mutating func removeSegment() {
        guard self.output.count > 1 else { return }
        self.output.removeLast()
        while self.output.count > 1, self.output.last != UInt8(ascii: "/") { self.output.removeLast() }
    }

    /// Escapes a literal `%` that would otherwise begin a new escape. `%%34%31` must not become `%41`, because the next
    /// reader would decode it to `A`.
    private mutating func escapeLoosePercent(before next: UInt8?) {
        guard let percent = self.loosePercent, percent < self.output.count, self.output[percent] == UInt8(ascii: "%"),
            let last = self.output.last, hexDigit(last) != nil
        else { return }
        let isEscape =
            switch self.output.count - percent {
            case 2: next.flatMap { hexDigit($0) } != nil
            case 3: hexDigit(self.output[percent + 1]) != nil
            default: false
            }
        if isEscape { self.output.insert(contentsOf: Array("25".utf8), at: percent + 1) }
    }

    private mutating func escape(_ byte: UInt8) {
        let digits = Array("0123456789ABCDEF".utf8)
        self.output += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
    }

    /// Does not include the dot, which has been handled before.
    private static func isUnreserved(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "a")...UInt8(ascii: "z"),
            UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "~"):
            true
        default: false
        }
    }

    private static func mustBeEscaped(_ byte: UInt8) -> Bool {
        byte <= 0x20 || byte >= 0x7F || Array("\"#<>?^`{|}".utf8).contains(byte)
    }
}
