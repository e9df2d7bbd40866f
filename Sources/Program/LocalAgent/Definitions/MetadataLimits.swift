import Units

/// The limits of Consul's metadata: 64 pairs, keys of up to 128 characters of `[A-Za-z0-9_-]`, and values of up to 512 bytes.
public enum MetadataLimits {
    /// The first error in Consul's words. Nil if there is none.
    /// - Parameter mayBeReserved: returns whether this key may begin with `consul-`.
    public static func problem(in meta: [String: String], mayBeReserved: (String) -> Bool) -> String? {
        if meta.count > 64 { return "Node metadata cannot contain more than 64 key/value pairs" }
        // Sorted, so that the same definition always gets the same error.
        for (key, value) in meta.sorted(by: { ByteKey($0.key) < ByteKey($1.key) }) {
            if key.isEmpty { return "Couldn't load metadata pair ('', '\(value)'): Key cannot be blank" }
            let allowed = key.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"):
                    true
                default: false
                }
            }
            let pair = "Couldn't load metadata pair ('\(key)', '\(value)'): "
            if !allowed { return pair + "Key contains invalid characters" }
            if key.utf8.count > 128 { return pair + "Key is too long (limit: 128 characters)" }
            if key.hasPrefix("consul-"), !mayBeReserved(key) {
                return pair + "Key prefix 'consul-' is reserved for internal use"
            }
            if value.utf8.count > 512 { return pair + "Value is too long (limit: 512 characters)" }
        }
        return nil
    }
}
