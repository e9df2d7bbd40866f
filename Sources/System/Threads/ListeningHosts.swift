import Glibc

/// For Consul, as for each Go program, `0.0.0.0` means all addresses of both families.
public enum ListeningHosts {
    /// False without IPv6, and if a socket for IPv6 gets no IPv4 (`bindv6only` in ipv6(7)).
    private static let hasBothFamilies: Bool = {
        let file: Int32 = socket(AF_INET6, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        if file < 0 { return false }
        defer { close(file) }
        var (isAlone, size): (Int32, socklen_t) = (1, socklen_t(MemoryLayout<Int32>.size))
        return getsockopt(file, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &isAlone, &size) == 0 && isAlone == 0
    }()

    /// The address to bind.
    public static func of(_ written: String) -> String {
        written == "0.0.0.0" && self.hasBothFamilies ? "::" : written
    }

    /// The addresses to bind, each once. No other IP address can be bound beside one that stands for all.
    public static func of(_ written: [String]) -> [String] {
        var seen: Set<String> = []
        let hosts: [String] = written.map(self.of).filter { seen.insert($0).inserted }
        guard self.hasBothFamilies, seen.contains("::") else { return hosts }
        return hosts.filter { $0 == "::" || $0.contains("/") }
    }
}
