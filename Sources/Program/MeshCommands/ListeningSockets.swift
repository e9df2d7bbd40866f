import Files
import FoundationEssentials

/// The sockets of this network namespace that accept TCP connections, from `/proc/net/tcp` (see proc(5)).
public struct ListeningSockets: Sendable {
    /// The user of each port.
    public private(set) var users: [Int: UInt32] = [:]

    static var own: ListeningSockets {
        var found = ListeningSockets()
        for file in ["/proc/self/net/tcp", "/proc/self/net/tcp6"] {
            found.read((try? OpenFile(reading: file).readToEnd()).map { String(decoding: $0, as: UTF8.self) } ?? "")
        }
        return found
    }

    public init() {}

    public mutating func read(_ table: String) {
        for line in table.split(separator: "\n").dropFirst() {
            let fields = line.split(separator: " ", omittingEmptySubsequences: true)
            // 0A is the state LISTEN.
            guard fields.count > 7, fields[3] == "0A", let port = fields[1].split(separator: ":").last,
                let port = Int(port, radix: 16), let user = UInt32(fields[7])
            else { continue }
            self.users[port] = user
        }
    }
}
