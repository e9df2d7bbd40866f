import AccessPolicy
import ClusterAPI
import Registry
import Units

/// The ids of sessions, queries, intentions and tokens, with the error texts of Consul.
public enum IDs {
    /// Returns the reason if the text can't be a UUID, or nil.
    public static func problem(of id: String) -> String? {
        if id.utf8.count != 36 { return "index error: UUID must be 36 characters" }
        let wrong = id.unicodeScalars.first { !$0.isASCII || ($0 != "-" && !$0.properties.isASCIIHexDigit) }
        return wrong.map { "index error: Invalid UUID: " + self.hexProblem($0) }
    }

    /// The error text for a character that is not a hexadecimal digit.
    static func hexProblem(_ character: Unicode.Scalar) -> String {
        let digits = String(character.value, radix: 16, uppercase: true)
        let number = String(repeating: "0", count: max(0, 4 - digits.count)) + digits
        return "encoding/hex: invalid byte: U+\(number) '\(character)'"
    }

    /// Returns a random id. For a numbered request, the number determines the id, because an agent may send it again.
    public static func new(_ api: HTTPAPI, _ request: APIRequest) -> String {
        guard let number = request.number else { return randomUUID(api.surroundings) }
        return NodeID(random: number.client &+ number.sequence &* 0x9E37_79B9_7F4A_7C15).uuid
    }
}

/// Returns a random UUID with 36 characters (RFC 9562 §5.4).
public func randomUUID(_ surroundings: ClusterSurroundings) -> String {
    randomUUID(of: (surroundings.random(.max), surroundings.random(.max)))
}

/// Returns the UUID that consists of these bits.
public func randomUUID(of halves: (UInt64, UInt64)) -> String {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(16)
    for half in [halves.0, halves.1] {
        for shift in stride(from: 56, through: 0, by: -8) {
            bytes.append(UInt8(truncatingIfNeeded: half >> UInt64(shift)))
        }
    }
    bytes[6] = bytes[6] & 0x0F | 0x40
    bytes[8] = bytes[8] & 0x3F | 0x80
    let digits = Array("0123456789abcdef".utf8)
    var text: [UInt8] = []
    text.reserveCapacity(36)
    for (position, byte) in bytes.enumerated() {
        if position == 4 || position == 6 || position == 8 || position == 10 { text.append(UInt8(ascii: "-")) }
        text.append(digits[Int(byte >> 4)])
        text.append(digits[Int(byte & 15)])
    }
    return String(decoding: text, as: UTF8.self)
}

extension IDs {
    /// The id of a new record. With `?restore`, a deleted record gets the one in the body, so that links to it work again.
    /// - Parameters:
    ///   - written: the id in the body; "" for none.
    ///   - refusal: for an id without `?restore`.
    ///   - isTaken: true if the state has a record with this id.
    public static func new(
        _ api: HTTPAPI, _ request: APIRequest, written: String, refusal: APIError,
        isTaken: (Registry, String) -> Bool
    ) async throws(APIError) -> String {
        guard try request.flag("restore") == true else {
            if !written.isEmpty { throw refusal }
            return self.new(api, request)
        }
        // Others may still use the id, and trust what it names.
        try request.require(.write(.acl))
        let id: String = written.asciiLowercased
        guard NodeID.isForeign(uuid: id) || NodeID(uuid: id) != nil else {
            throw APIError(400, "?restore needs the record's former ID in the body")
        }
        if isTaken(try await api.view(.default).registry, id) {
            throw APIError(409, "a record with the ID \(id) exists: update that one")
        }
        return id
    }
}

extension APIRequest {
    /// The modify index that `?if-index` demands of the record that is written. Consul's `?cas` has no effect on these routes.
    public var demandedIndex: UInt64? {
        get throws(APIError) {
            guard let text = self.query.first("if-index") else { return nil }
            guard let index = UInt64(text), index > 0 else { throw APIError(400, "?if-index needs a ModifyIndex") }
            return index
        }
    }
}

extension APIError {
    public static let otherIndex = APIError(
        409, "the record has changed or is gone: its ModifyIndex is not that of ?if-index")
}
