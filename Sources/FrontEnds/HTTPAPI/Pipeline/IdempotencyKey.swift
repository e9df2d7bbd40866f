import ClusterAPI

/// `Idempotency-Key: ID/SEQUENCE[/LOWEST]` on a write is the client's own number for it. The write is applied only
/// once, however often and to whichever address the request is sent. Each attempt gets the answer of the first.
///
/// ID has 8 to 64 letters, digits, `-` and `_`. The client chooses it at random and keeps it for its lifetime. SEQUENCE
/// counts the client's writes from 1. LOWEST is the lowest number that the client may still repeat. The results of the
/// last 4,096 writes of an ID are stored until one hour after its last write. Older numbers are refused and never
/// applied again. A number must be used for only one request.
enum IdempotencyKey {
    static func number(_ text: String) throws(APIError) -> RequestNumber {
        let bare =
            text.hasPrefix("\"") && text.hasSuffix("\"") && text.utf8.count >= 2
            ? text.dropFirst().dropLast() : text[...]
        let parts = bare.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2 || parts.count == 3, (8...64).contains(parts[0].utf8.count),
            parts[0].utf8.allSatisfy(self.isOfID), let sequence = UInt64(parts[1]), sequence > 0,
            let lowest = parts.count == 3 ? UInt64(parts[2]) : 1, lowest > 0, lowest <= sequence
        else {
            throw APIError(
                400,
                "Idempotency-Key: must be ID/SEQUENCE or ID/SEQUENCE/LOWEST. ID has 8 to 64 letters, digits, - and _. "
                    + "SEQUENCE and LOWEST are numbers from 1, and LOWEST is not greater than SEQUENCE")
        }
        return RequestNumber(client: self.client(parts[0].utf8), sequence: sequence, lowestOutstanding: lowest)
    }

    /// The 64-bit FNV-1a hash. It is never 0, because 0 means "not numbered".
    private static func client(_ id: Substring.UTF8View) -> UInt64 {
        var hash: UInt64 = 0xCBF2_9CE4_8422_2325
        for byte in id { hash = (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01B3 }
        return max(1, hash)
    }

    private static func isOfID(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"):
            true
        default: false
        }
    }
}

extension APIRequest {
    /// Reads the client's number for this write. It is refused on routes whose writes consist of several commands or none.
    mutating func readIdempotencyKey(for route: Route) throws(APIError) {
        guard !self.idempotencyKey.isEmpty, !self.method.isRead else { return }
        let number = try IdempotencyKey.number(self.idempotencyKey)
        guard route.retry == .numbered, !route.traits.contains(.refusesIdempotencyKey) else {
            throw APIError(
                400, "Idempotency-Key: only /v1/kv, /v1/txn, /v1/session, /v1/catalog and /v1/event accept this header")
        }
        self.number = number
    }
}
