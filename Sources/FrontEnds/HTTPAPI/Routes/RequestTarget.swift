import Units

/// The path and query from the raw bytes of a request line. Nothing is normalised, so that a key with `//`, a leading
/// `/` or `ç` arrives exactly as it was sent.
public struct RequestTarget: Sendable {
    /// Percent-decoded once, after the split at `?`.
    public var path: [UInt8]
    public var query: Query

    public enum Malformed: Error { case path, query }

    public init(_ target: String) throws(Malformed) {
        var target = target
        var result: Result<RequestTarget, Malformed> = .failure(.path)
        target.withUTF8 { bytes in
            do throws(Malformed) {
                result = .success(try RequestTarget(bytes: bytes))
            } catch {
                result = .failure(error)
            }
        }
        self = try result.get()
    }

    private init(bytes: UnsafeBufferPointer<UInt8>) throws(Malformed) {
        var start = 0
        // The absolute form `http://host/path` (RFC 9112 §3.2.2).
        if let first = bytes.first, first != UInt8(ascii: "/"), first != UInt8(ascii: "?") {
            guard let scheme = bytes.firstRange(of: Array("://".utf8)) else { throw .path }
            start = bytes[scheme.upperBound...].firstIndex(of: UInt8(ascii: "/")) ?? bytes.count
        }
        let mark = bytes[start...].firstIndex(of: UInt8(ascii: "?")) ?? bytes.count
        let raw = UnsafeBufferPointer(rebasing: bytes[start..<mark])
        guard let path = percentDecoded(raw, plusIsSpace: false) else { throw .path }
        self.path = path
        if mark == bytes.count {
            self.query = Query()
        } else {
            guard let query = Query(UnsafeBufferPointer(rebasing: bytes[(mark + 1)...])) else { throw .query }
            self.query = query
        }
    }
}

/// The parameters of a query string in their written order. Names may occur several times.
public struct Query: Sendable {
    public struct Parameter: Sendable, Equatable {
        public var name: String
        public var value: String
        public init(name: String, value: String) {
            self.name = name
            self.value = value
        }
    }

    public private(set) var parameters: [Parameter] = []
    /// True if the query had `recurse=false`, `keys=false` or `exact=false`, which `parameters` lacks.
    private(set) var hadFalseFlag: Bool = false

    public init() {}

    /// Nil for an invalid escape sequence or an unescaped `;`, like in Go.
    init?(_ bytes: UnsafeBufferPointer<UInt8>) {
        var start = 0
        while start <= bytes.count {
            let end = bytes[start...].firstIndex(of: UInt8(ascii: "&")) ?? bytes.count
            if end > start {
                guard let parameter = Query.parameter(UnsafeBufferPointer(rebasing: bytes[start..<end])) else {
                    return nil
                }
                self.parameters.append(parameter)
            }
            start = end + 1
        }
        // Consul ignores the values of these. But a client that writes `false` means a single key.
        if self.parameters.contains(where: Self.isFalseFlag) {
            let names: Set<String> = Set(self.parameters.filter(Self.isFalseFlag).map(\.name))
            self.parameters.removeAll { names.contains($0.name) }
            self.hadFalseFlag = true
        }
        // Consul takes this spelling too. Without it, a deletion for another datacenter would hit this one.
        guard let alias = self.first("datacenter"), self["dc"].isEmpty else { return }
        // No other value may stay, so that the query means the same when it is encoded and parsed again.
        self.parameters.removeAll { $0.name == "dc" || $0.name == "datacenter" }
        if !alias.isEmpty { self.parameters.append(Parameter(name: "dc", value: alias)) }
    }

    public init?(_ text: String) {
        var text = text
        guard let query = text.withUTF8({ Query($0) }) else { return nil }
        self = query
    }

    private static func isFalseFlag(_ parameter: Parameter) -> Bool {
        (parameter.name == "recurse" || parameter.name == "keys" || parameter.name == "exact")
            && ["0", "f", "false", "no", "off"].contains(parameter.value.asciiLowercased)
    }

    private static func parameter(_ bytes: UnsafeBufferPointer<UInt8>) -> Parameter? {
        if bytes.contains(UInt8(ascii: ";")) { return nil }
        let mark = bytes.firstIndex(of: UInt8(ascii: "="))
        let name = UnsafeBufferPointer(rebasing: bytes[..<(mark ?? bytes.count)])
        guard let name = text(name) else { return nil }
        guard let mark else { return Parameter(name: name, value: "") }
        guard let value = text(UnsafeBufferPointer(rebasing: bytes[(mark + 1)...])) else { return nil }
        return Parameter(name: name, value: value)
    }

    private static func text(_ bytes: UnsafeBufferPointer<UInt8>) -> String? {
        if !bytes.contains(where: { $0 == UInt8(ascii: "%") || $0 == UInt8(ascii: "+") }) {
            return String(decoding: bytes, as: UTF8.self)
        }
        return percentDecoded(bytes, plusIsSpace: true).map { String(decoding: $0, as: UTF8.self) }
    }

    public var isEmpty: Bool { self.parameters.isEmpty }

    public func has(_ name: String) -> Bool {
        self.parameters.contains { $0.name == name }
    }

    /// The first value of this name, or nil.
    public func first(_ name: String) -> String? {
        for parameter in self.parameters where parameter.name == name { return parameter.value }
        return nil
    }

    /// The first value of this name, or "".
    public subscript(name: String) -> String { self.first(name) ?? "" }

    public func all(_ name: String) -> [String] {
        self.parameters.compactMap { $0.name == name ? $0.value : nil }
    }

    /// Sorts the parameters by name and escapes them, like Go's `url.Values.Encode`.
    public var encoded: String {
        let sorted = self.parameters.enumerated().sorted { left, right in
            let names = (Array(left.element.name.utf8), Array(right.element.name.utf8))
            return names.0 == names.1 ? left.offset < right.offset : names.0.lexicographicallyPrecedes(names.1)
        }
        return sorted.map { percentEncoded($0.element.name) + "=" + percentEncoded($0.element.value) }
            .joined(separator: "&")
    }
}

/// Nil when a `%` is not followed by two hexadecimal digits.
func percentDecoded(_ bytes: UnsafeBufferPointer<UInt8>, plusIsSpace: Bool) -> [UInt8]? {
    if !bytes.contains(where: { $0 == UInt8(ascii: "%") || $0 == UInt8(ascii: "+") }) { return Array(bytes) }
    var output: [UInt8] = []
    output.reserveCapacity(bytes.count)
    var position = 0
    while position < bytes.count {
        let byte = bytes[position]
        if byte == UInt8(ascii: "%") {
            guard position + 2 < bytes.count, let high = hexDigit(bytes[position + 1]),
                let low = hexDigit(bytes[position + 2])
            else { return nil }
            output.append(high << 4 | low)
            position += 3
            continue
        }
        output.append(plusIsSpace && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
        position += 1
    }
    return output
}

/// Escapes everything except letters, digits, `-`, `_`, `.` and `~`. A space becomes `+`.
func percentEncoded(_ text: String) -> String {
    var output = ""
    for byte in text.utf8 {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."),
            UInt8(ascii: "~"):
            output.unicodeScalars.append(Unicode.Scalar(byte))
        case UInt8(ascii: " "): output.append("+")
        default:
            output.append(byte < 16 ? "%0" : "%")
            output.append(String(byte, radix: 16, uppercase: true))
        }
    }
    return output
}
