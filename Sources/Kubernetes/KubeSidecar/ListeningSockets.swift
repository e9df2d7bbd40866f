/// Reads the kernel's tables `/proc/net/tcp` and `/proc/net/tcp6`. They have each 32-bit word in the machine's byte order.
public enum ListeningSockets {
    static let tables: [String] = ["/proc/net/tcp", "/proc/net/tcp6"]

    /// True if a socket listens at this port on another address than loopback.
    public static func isOpen(_ port: Int, in table: String) -> Bool {
        table.split(separator: "\n").contains { (line: Substring) -> Bool in
            let columns: [Substring] = line.split(separator: " ")
            guard columns.count > 3, columns[3] == "0A" else { return false }
            let local: [Substring] = columns[1].split(separator: ":")
            guard local.count == 2, Int(local[1], radix: 16) == port else { return false }
            let isIPv4: Bool = local[0].count == 8 || local[0].hasPrefix("0000000000000000FFFF0000")
            return isIPv4 ? !local[0].hasSuffix("7F") : local[0] != "00000000000000000000000001000000"
        }
    }
}
