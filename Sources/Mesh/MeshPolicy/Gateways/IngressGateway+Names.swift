import Units

extension IngressGateway {
    /// The names by which clients outside of the mesh may call the gateway. Its certificate must contain them if a
    /// listener uses TLS. Empty when no listener does.
    ///
    /// - Parameter domain: the domain of the mesh's DNS names, for example `consul`.
    public func certificateNames(datacenter: String, domain: String) -> [String] {
        let listeners = self.listeners.filter { $0.usesTLS && $0.certificate == nil }
        if listeners.isEmpty { return [] }
        let own = ["*.ingress.\(domain)", "*.ingress.\(datacenter).\(domain)"]
        var (names, known): ([String], Set<String>) = ([], [])
        // A certificate for the name `*` is impossible.
        for name in own + listeners.flatMap(\.services).flatMap(\.hosts).map(Self.name(ofHost:)) where name != "*" {
            let name = name.asciiLowercased
            if known.insert(name).inserted { names.append(name) }
        }
        return names
    }

    /// Removes the port: `www.example.com` for `www.example.com:8443`, which means the same host.
    public static func name(ofHost host: String) -> String {
        guard let mark = host.lastIndex(of: ":"), UInt16(host[host.index(after: mark)...]) != nil else { return host }
        return String(host[..<mark])
    }
}
