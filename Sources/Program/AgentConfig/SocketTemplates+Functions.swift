import MeshPolicy
import Pattern
import Units

// The functions that go-sockaddr adds to Go's templates. Each returns nil for another name.
extension SocketTemplates {
    func source(_ name: String, _ arguments: [Value]) throws(Failure) -> Value? {
        let inOrder: [Interface] = try Self.sorted(
            self.interfaces.filter { $0.isUp && $0.isForwardable }, by: "default,type,size")
        let addresses = { (list: [Interface]) -> Value in
            .text(list.prefix(name.hasSuffix("IPs") ? .max : 1).map(\.address).joined(separator: " "))
        }
        switch name {
        case "GetAllInterfaces": return .interfaces(self.interfaces)
        case "GetDefaultInterfaces": return .interfaces(inOrder.filter(\.isDefault))
        case "GetPrivateInterfaces": return .interfaces(inOrder.filter(\.isPrivate))
        case "GetPublicInterfaces": return .interfaces(inOrder.filter { !$0.isPrivate })
        case "GetPrivateIP", "GetPrivateIPs": return addresses(inOrder.filter(\.isPrivate))
        case "GetPublicIP", "GetPublicIPs": return addresses(inOrder.filter { !$0.isPrivate })
        case "GetInterfaceIP", "GetInterfaceIPs":
            guard let wanted = try arguments.first?.text else {
                throw Failure(text: "\(name) needs the name of an interface")
            }
            // The name is a regular expression, unless an interface has exactly this name.
            var named: [Interface] = self.interfaces.filter { $0.name == wanted }
            if named.isEmpty, let matches = try? Self.test("name", wanted) { named = self.interfaces.filter(matches) }
            // The plural has the addresses of `lo`, too.
            let found: [Interface] = named.filter {
                $0.isForwardable || name == "GetInterfaceIPs" && $0.flags.contains("loopback")
            }
            return addresses(try Self.sorted(found, by: "type,size"))
        default: return nil
        }
    }

    /// The number of arguments before the interfaces.
    private static let filters: [String: Int] = [
        "include": 2, "exclude": 2, "sort": 1, "limit": 1, "offset": 1, "unique": 1, "attr": 1, "join": 2, "math": 2,
    ]

    static func filtered(_ name: String, _ values: [Value]) throws(Failure) -> Value? {
        guard let count = self.filters[name] else { return nil }
        guard values.count > count, let list = try values.last?.list(for: name) else {
            throw Failure(text: "\(name) needs \(count) arguments, and interfaces before the |")
        }
        let words: [String] = try values.prefix(count).map { value throws(Failure) in try value.text }
        let attributes = { () throws(Failure) -> [String] in
            try list.map { one throws(Failure) in try one.attribute(words[0]) }
        }
        switch name {
        case "include", "exclude":
            let selector: String = words[0].lowercased()
            // The order of networks and RFCs is a preference.
            let choices: [String] =
                ["network", "rfc", "rfcs"].contains(selector)
                ? words[1].split(separator: "|").map(String.init) : [words[1]]
            var (rest, found): ([Interface], [Interface]) = (list, [])
            for choice in choices {
                let matches: (Interface) -> Bool = try self.test(selector, choice)
                found += rest.filter(matches)
                rest.removeAll(where: matches)
            }
            return .interfaces(name == "include" ? found : rest)
        case "sort": return .interfaces(try self.sorted(list, by: words[0]))
        case "limit", "offset":
            guard let number = Int(words[0]) else { throw Failure(text: "\(name) needs a number") }
            if name == "limit" { return .interfaces(Array(list.prefix(max(0, number)))) }
            guard number.magnitude <= list.count else {
                throw Failure(text: "offset \(number) is more than the \(list.count) interfaces in the list")
            }
            return .interfaces(number < 0 ? list.suffix(-number) : Array(list.dropFirst(number)))
        case "unique":
            var seen: Set<String> = []
            return .interfaces(zip(list, try attributes()).filter { seen.insert($0.1).inserted }.map(\.0))
        case "attr": return .text(try list.first?.attribute(words[0]) ?? "")
        case "join": return .text(try attributes().joined(separator: words[1]))
        default:
            return .interfaces(
                try list.map { one throws(Failure) in try one.calculated(words[0].lowercased(), words[1]) })
        }
    }

    private static func test(_ selector: String, _ wanted: String) throws(Failure) -> (Interface) -> Bool {
        let choices: [String] = wanted.lowercased().split(separator: "|").map(String.init)
        switch selector {
        case "name", "address", "port":
            let pattern: Pattern
            do throws(PatternError) { pattern = try Pattern(wanted) } catch {
                throw Failure(text: "\(wanted) is not a regular expression: \(error)")
            }
            return { one in
                (selector == "name" ? [one.name] : selector == "port" ? ["0"] : [one.address, one.withPrefix]).contains
                {
                    pattern.matches(in: $0)
                }
            }
        case "type": return { choices.contains($0.isSix ? "ipv6" : "ipv4") || choices.contains("ip") }
        case "size":
            guard let bits = Int(wanted) else { throw Failure(text: "\(wanted) is not the length of a prefix") }
            return { $0.prefix == bits }
        case "flag", "flags":
            let tests: [(Interface) -> Bool] = try choices.map(Interface.test)
            return { one in tests.allSatisfy { $0(one) } }
        case "network":
            guard
                let network = AddressRange.orAddress(wanted)
            else { throw Failure(text: "\(wanted) is not a network such as 10.0.0.0/8") }
            return { network.contains($0.address) }
        case "rfc", "rfcs":
            guard let networks = AddressRange.ofRFC[wanted] else {
                throw Failure(text: "RFC \(wanted) is not supported")
            }
            return { one in networks.contains { $0.contains(one.address) } }
        default:
            throw Failure(
                text: "\(selector) is not a known property; use name, address, type, flags, network, size or rfc")
        }
    }

    /// Sorts by several attributes; the first has the highest priority. A `-` before an attribute reverses its order.
    private static func sorted(_ list: [Interface], by attributes: String) throws(Failure) -> [Interface] {
        var list: [Interface] = list
        for key in attributes.lowercased().split(separator: ",").reversed().map({ $0.filter { $0 != " " } }) {
            let order: (Interface) -> (Int, UInt128, String)
            switch key.drop(while: { $0 == "+" || $0 == "-" }) {
            case "default": order = { ($0.isDefault ? 0 : 1, 0, "") }
            case "private": order = { ($0.isPrivate ? 0 : 1, 0, "") }
            case "type": order = { ($0.isSix ? 1 : 0, 0, "") }
            // The larger network comes first.
            case "size": order = { ($0.prefix, 0, "") }
            case "address": order = { ($0.isSix ? 1 : 0, $0.number, "") }
            case "name": order = { (0, 0, $0.name) }
            case "port": continue
            default:
                throw Failure(text: "\(key) is not a known order; use default, private, type, size, address or name")
            }
            // Swift's sort keeps the order of equal elements.
            list.sort { key.hasPrefix("-") ? order($0) > order($1) : order($0) < order($1) }
        }
        return list
    }
}
