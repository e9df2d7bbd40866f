import TextFiles

/// The texts of an XML document by the paths of their elements, such as `Response/Errors/Error/Code`. It reads as much of
/// XML as the answers of AWS have: no entities of their own, no CDATA, and no `>` in attributes or comments.
public struct XMLTexts {
    private(set) var root = ""
    private var texts: [String: [String]] = [:]

    private static let depthMax = 32
    private static let nameMax = 128
    private static let pathsMax = 4096

    /// Nil unless the bytes are one complete document.
    public init?(_ bytes: [UInt8]) {
        var open: [(name: String, path: String)] = []
        var rest = bytes[...]
        while let start = rest.firstIndex(of: UInt8(ascii: "<")) {
            guard let end = rest[start...].firstIndex(of: UInt8(ascii: ">")) else { return nil }
            let (text, tag) = (rest[..<start], rest[(start + 1)..<end])
            rest = rest[(end + 1)...]
            if tag.first == UInt8(ascii: "?") || tag.first == UInt8(ascii: "!") { continue }
            let isEnd = tag.first == UInt8(ascii: "/")
            let name = String(
                decoding: tag.dropFirst(isEnd ? 1 : 0).prefix { $0 > 0x20 && $0 != UInt8(ascii: "/") }, as: UTF8.self)
            if isEnd {
                guard let element = open.popLast(), element.name == name, self.texts.count < Self.pathsMax else {
                    return nil
                }
                if text.contains(where: { $0 > 0x20 }) {
                    self.texts[element.path, default: []].append(String(decoding: text, as: UTF8.self))
                }
                continue
            }
            guard open.count < Self.depthMax, (1...Self.nameMax).contains(name.utf8.count),
                !open.isEmpty || self.root.isEmpty
            else { return nil }
            if open.isEmpty { self.root = name }
            if tag.last != UInt8(ascii: "/") { open.append((name, open.last.map { "\($0.path)/\(name)" } ?? name)) }
        }
        if self.root.isEmpty || !open.isEmpty { return nil }
    }

    /// The texts at a path, in the order of the document. Empty elements are left out.
    public subscript(path: String) -> [String] { (self.texts[path] ?? []).map { Self.unescaped($0.trimmed) } }

    private static func unescaped(_ text: String) -> String {
        let parts = text.split(separator: "&", omittingEmptySubsequences: false)
        var result = String(parts.first ?? "")
        for part in parts.dropFirst() {
            let name = part.prefix { $0 != ";" }
            let number = name.hasPrefix("#x") ? UInt32(name.dropFirst(2), radix: 16) : UInt32(name.dropFirst())
            let numbered = name.hasPrefix("#") ? number.flatMap { Unicode.Scalar($0) }.map { String($0) } : nil
            let meant = ["amp": "&", "lt": "<", "gt": ">", "quot": "\"", "apos": "'"][name] ?? numbered
            result += meant.map { $0 + part.dropFirst(name.count + 1) } ?? "&" + part
        }
        return result
    }
}
