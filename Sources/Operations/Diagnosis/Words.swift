import Units

/// The parts of sentences and commands that findings share.
public enum Words {
    private static let mostNames: Int = 5

    /// Returns a number with its noun, such as `1 server` or `3 servers`.
    public static func count(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }

    /// `a`, `a and b`, or `a, b, c, d, e and 995 more`.
    public static func list(_ names: [String]) -> String {
        let all: [String] = names.unique
        if all.count > self.mostNames {
            return all.prefix(self.mostNames).joined(separator: ", ") + " and \(all.count - self.mostNames) more"
        }
        guard all.count > 1, let last = all.last else { return all.first ?? "" }
        return all.dropLast().joined(separator: ", ") + " and " + last
    }

    /// The names, and the form of the verb that fits their number.
    static func list(_ names: [String], _ one: String, _ many: String) -> String {
        "\(self.list(names)) \(names.unique.count == 1 ? one : many)"
    }

    /// The first three, separated by semicolons.
    static func examples(_ texts: [String]) -> String {
        texts.prefix(3).joined(separator: "; ") + (texts.count > 3 ? "; and \(texts.count - 3) more" : "")
    }

    /// Rounded to a unit that suits the length, such as `80 ms`, `90 s` or `3 days`.
    public static func time(milliseconds: UInt64) -> String {
        let units: [(size: UInt64, name: String)] = [
            (86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes"), (1_000, "s"),
        ]
        guard let unit = units.first(where: { milliseconds >= 2 * $0.size }) else { return "\(milliseconds) ms" }
        return "\((milliseconds / (unit.size / 2) + 1) / 2) \(unit.name)"
    }

    public static func size(_ bytes: UInt64) -> String {
        let units: [(shift: UInt64, name: String)] = [(30, "GiB"), (20, "MiB")]
        let unit: (shift: UInt64, name: String) = units.first { bytes >> $0.shift >= 2 } ?? (10, "KiB")
        return "\(bytes >> unit.shift) \(unit.name)"
    }

    /// A line that runs a command on the first few of these machines.
    public static func command(_ command: String, on hosts: [String]) -> String {
        // A node chooses its own address. `ssh` must not take it for an option.
        let words: [String] = hosts.unique.prefix(self.mostNames).map { Shell.word(String($0.drop { $0 == "-" })) }
        let isPlain: Bool = command.split(separator: " ").allSatisfy { Shell.word(String($0)) == $0 }
        let remote: String = isPlain ? command : Shell.word(command)
        guard let first = words.first else { return command }
        return words.count == 1
            ? "ssh \(first) \(remote)" : "for host in \(words.joined(separator: " ")); do ssh \"$host\" \(remote); done"
    }

    /// The host of `host:port` or `[host]:port`.
    public static func host(of address: String) -> String {
        let host: Substring = address.lastIndex(of: ":").map { address[..<$0] } ?? address[...]
        return String(host.hasPrefix("[") ? host.dropFirst().dropLast() : host)
    }

    /// A line that renames damaged files, and replaces none.
    public static func setAside(_ paths: [String]) -> String {
        paths.map { Shell.line("mv --backup=numbered \(path: $0) \(path: $0 + ".damaged")") }.joined(
            separator: " && ")
    }

    public static func rejoin(in folder: String) -> String {
        Shell.line("sudo serai operator raft rejoin -data-dir \(path: folder)")
    }

    static let start: String = "sudo systemctl start serai"
    static let restart: String = "sudo systemctl restart serai"
    static let setClock: String = "sudo timedatectl set-ntp true"
    static let showLog: String = "sudo journalctl -u serai -n 50"
}

extension Array where Element == String {
    /// Each once, in the same order.
    var unique: [String] {
        var seen: Set<String> = []
        return self.filter { seen.insert($0).inserted }
    }
}
