/// A service's `Connect` block, its locality, its ports and its writer, as the log, snapshots and messages between nodes carry them:
/// one field holds all four. The others are the first members, `Locality`, `Ports` and `Writer`, of the `Connect` object, which has no
/// such members of its own. Only the code that reads and writes these formats needs this type. Everything else uses the fields of
/// `ServiceInstance`.
///
/// There is no second form with fields of their own. Agents of older versions compare whole rows, and would register their
/// services again and again if they found another form.
public struct ConnectBlock: Sendable, Equatable {
    /// A JSON object; empty when absent.
    public var connect: [UInt8]
    /// A JSON object whose values are strings; empty when absent.
    public var locality: [UInt8]
    /// A JSON array of objects without arrays; empty when absent. See `ServicePort`.
    public var ports: [UInt8]
    /// See `ServiceInstance.isByAgent`.
    public var isByAgent: Bool

    /// An object whose only member names the node's agent as the writer. It is also the stored definition of that agent's checks.
    static let agentOnly: [UInt8] = Array(#"{"Writer":"agent"}"#.utf8)

    public init(connect: [UInt8], locality: [UInt8], ports: [UInt8] = [], isByAgent: Bool = false) {
        self.isByAgent = isByAgent
        self.connect = connect
        self.locality = locality
        self.ports = ports
    }

    /// Splits the stored field. Input that `bytes` could not have written goes to `connect` unchanged: servers compare their
    /// states byte by byte, so `bytes` must always give back what was read.
    public init(_ bytes: [UInt8]) {
        let isPlain: Bool = bytes == Self.agentOnly
        self.init(connect: isPlain ? [] : bytes, locality: [], isByAgent: isPlain)
        if isPlain || bytes.isEmpty { return }
        var rest = bytes
        let locality = Self.takeFirst("Locality", from: &rest, between: "{", "}")
        let ports = Self.takeFirst("Ports", from: &rest, between: "[", "]")
        let isByAgent: Bool = rest.starts(with: Self.agentOnly.dropLast())
        if isByAgent { rest = rest == Self.agentOnly ? [] : [UInt8(ascii: "{")] + rest.dropFirst(Self.agentOnly.count) }
        if locality.isEmpty, ports.isEmpty, !isByAgent { return }
        let block = ConnectBlock(connect: rest, locality: locality, ports: ports, isByAgent: isByAgent)
        if block.bytes == bytes { self = block }
    }

    /// The field as it is stored.
    public var bytes: [UInt8] {
        var rest: [UInt8] = self.connect
        if self.isByAgent {
            rest = rest.isEmpty ? Self.agentOnly : Self.adding("Writer", Array(#""agent""#.utf8), to: rest)
        }
        return Self.adding("Locality", self.locality, to: Self.adding("Ports", self.ports, to: rest))
    }

    private static func adding(_ name: String, _ value: [UInt8], to object: [UInt8]) -> [UInt8] {
        if value.isEmpty { return object }
        let others = object.dropFirst()
        let isAlone = others.isEmpty || others.first == UInt8(ascii: "}")
        return Array("{\"\(name)\":".utf8) + value + [UInt8(ascii: isAlone ? "}" : ",")] + Array(isAlone ? [] : others)
    }

    /// Removes the member from the object if it is the first one, and returns its value. An object without other members becomes
    /// empty.
    private static func takeFirst(
        _ name: String, from object: inout [UInt8], between opening: Unicode.Scalar, _ closing: Unicode.Scalar
    ) -> [UInt8] {
        let start = Array("{\"\(name)\":".utf8)
        guard object.starts(with: start),
            let end = self.end(in: object, from: start.count, between: UInt8(ascii: opening), UInt8(ascii: closing)),
            end < object.count
        else { return [] }
        let value = Array(object[start.count..<end])
        let rest = object[(end + 1)...]
        switch object[end] {
        case UInt8(ascii: ",") where !rest.isEmpty: object = [UInt8(ascii: "{")] + rest
        case UInt8(ascii: "}") where rest.isEmpty: object = []
        default: return []
        }
        return value
    }

    /// The position after the first `closing` outside of a text; nil when there is none.
    private static func end(in bytes: [UInt8], from start: Int, between opening: UInt8, _ closing: UInt8) -> Int? {
        guard start < bytes.count, bytes[start] == opening else { return nil }
        var isInText = false
        var isEscaped = false
        for position in (start + 1)..<bytes.count {
            let byte = bytes[position]
            if isEscaped {
                isEscaped = false
            } else if byte == UInt8(ascii: "\\") {
                isEscaped = isInText
            } else if byte == UInt8(ascii: "\"") {
                isInText.toggle()
            } else if byte == closing, !isInText {
                return position + 1
            }
        }
        return nil
    }
}
