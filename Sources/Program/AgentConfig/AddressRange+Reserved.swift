import MeshPolicy

extension AddressRange {
    private static let rfc1918: [AddressRange] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"].compactMap(
        AddressRange.init)
    private static let rfc4193: [AddressRange] = ["fc00::/7"].compactMap(AddressRange.init)
    private static let rfc6598: [AddressRange] = ["100.64.0.0/10"].compactMap(AddressRange.init)
    private static let inner: [AddressRange] =
        rfc1918 + rfc4193 + rfc6598 + ["198.18.0.0/15"].compactMap(AddressRange.init)

    /// The addresses that mean "all addresses of this machine". Other nodes can't connect to them.
    static let unspecified: [AddressRange] = ["0.0.0.0/32", "::/128"].compactMap(AddressRange.init)

    /// The ranges that templates can filter by, with RFC numbers as names. For RFC 6890, these are only the ranges that
    /// an interface may have and that routers forward.
    static let ofRFC: [String: [AddressRange]] = {
        var found: [String: [AddressRange]] = ["1918": rfc1918, "4193": rfc4193, "6598": rfc6598, "6890": inner]
        for (number, ranges) in special {
            found[number] = ranges.split(separator: " ").compactMap { AddressRange(String($0)) }
        }
        return found
    }()

    /// Ranges by the RFC that reserves them, the same as in go-sockaddr.
    private static let special: [String: String] = [
        "919": "255.255.255.255/32", "1112": "224.0.0.0/4", "1122": "0.0.0.0/8 127.0.0.0/8", "2544": "198.18.0.0/15",
        "2765": "::ffff:0:0/96", "2928": "2001::/16", "3056": "2002::/16",
        "3068": "192.88.99.0/24 2002:c058:6301::/120", "3171": "224.0.0.0/4",
        "3330": """
        0.0.0.0/8 10.0.0.0/8 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.2.0/24 192.88.99.0/24 192.168.0.0/16 \
        198.18.0.0/15 224.0.0.0/4 240.0.0.0/4
        """,
        "3849": "2001:db8::/32", "3927": "169.254.0.0/16", "4038": "::ffff:0:0/96",
        "4291": "::/96 ::ffff:0:0/96 fe80::/10 fec0::/10 ff00::/8", "4380": "2001::/32", "4773": "2001::/23",
        "4843": "2001:10::/28", "5180": "2001:200::/48",
        "5735": "192.0.2.0/24 198.51.100.0/24 203.0.113.0/24 198.18.0.0/15",
        "5737": "192.0.2.0/24 198.51.100.0/24 203.0.113.0/24", "6052": "64:ff9b::/96", "6333": "192.0.0.0/29",
        "6666": "100::/64", "7335": "192.0.0.0/29",
    ]

    /// True for addresses that are not part of the public internet.
    static func isPrivate(_ address: String) -> Bool { self.inner.contains { $0.contains(address) } }
}
