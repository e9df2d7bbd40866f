import Units

/// The identity of a service in the mesh: the SPIFFE ID in its certificate (see the SPIFFE ID specification; the path
/// is Consul's).
///
/// The catalog ignores ASCII case in service names. Identities are always in lower case, so that everyone, including
/// Envoy, can compare bytes.
public struct ServiceIdentity: Sendable, Hashable {
    /// `<cluster's UUID>.consul`.
    public let trustDomain: String
    public let datacenter: String
    public let service: String

    public init(trustDomain: String, datacenter: String, service: String) {
        self.trustDomain = trustDomain.asciiLowercased
        self.datacenter = datacenter.asciiLowercased
        self.service = service.asciiLowercased
    }

    /// Nil for any text that is not among `uris`.
    public init?(uri: String) {
        let parts = Array(uri.utf8).split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard parts.count == 9, parts[0] == "spiffe:", parts[1].isEmpty, parts[3] == "ns", parts[4] == "default",
            parts[5] == "dc", parts[7] == "svc", !parts[2].isEmpty, !parts[6].isEmpty, !parts[8].isEmpty
        else { return nil }
        self.init(trustDomain: parts[2], datacenter: parts[6], service: PercentEncoding.decoded(parts[8]))
        guard self.uris.contains(where: { $0.utf8.elementsEqual(uri.utf8) }) else { return nil }
    }

    /// For new certificates.
    public var uri: String { self.uris[0] }

    /// All that valid certificates may have.
    public var uris: [String] {
        Self.spellings(of: self.service).map {
            "spiffe://\(self.trustDomain)/ns/default/dc/\(self.datacenter)/svc/\($0)"
        }
    }

    /// The name as a segment of a URI's path (RFC 3986 §3.3). Certificates of version 0.3.0 have it as it is, so that spelling
    /// follows if it differs and can't be read as another name.
    public static func spellings(of service: String) -> [String] {
        let encoded: String = PercentEncoding.of(service, keeping: "!$&'()*+,;=:@")
        let isClear: Bool = service.utf8.allSatisfy { (0x20..<0x7F).contains($0) && !"/?#%".utf8.contains($0) }
        return encoded != service && isClear ? [encoded, service] : [encoded]
    }
}
