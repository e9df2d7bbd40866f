import MeshPolicy
import NIOCore
import Units

// The facts about an interface's address that templates can show, test and change.
extension AgentConfiguration.Machine.Interface {
    typealias Failure = SocketTemplates.Failure

    private var bits: Int { self.isSix ? 128 : 32 }
    var number: UInt128 { (IPAddress(self.address)?.bytes ?? []).reduce(0) { $0 << 8 | UInt128($1) } }
    /// An address that is its own network has no prefix.
    var withPrefix: String { self.prefix == self.bits ? self.address : "\(self.address)/\(self.prefix)" }

    /// The bits after a prefix.
    private func hostBits(after prefix: Int) -> UInt128 { UInt128.max >> (128 - self.bits + prefix) }

    private func bytes(_ number: UInt128) -> [UInt8] {
        (0..<self.bits / 8).reversed().map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }
    }

    private func text(_ number: UInt128) -> String {
        (try? SocketAddress(packedIPAddress: ByteBuffer(bytes: self.bytes(number)), port: 0))?.ipAddress ?? ""
    }

    func attribute(_ name: String) throws(Failure) -> String {
        let (number, host): (UInt128, UInt128) = (self.number, self.hostBits(after: self.prefix))
        // The first and the last address of an IPv4 network belong to no machine.
        let edge: UInt128 = !self.isSix && self.prefix < 31 ? 1 : 0
        let padded = { (text: String, count: Int) -> String in
            String(repeating: "0", count: max(0, count - text.count)) + text
        }
        switch name.lowercased() {
        case "address", "host": return self.address
        case "string": return self.withPrefix
        case "name": return self.name
        case "type": return self.isSix ? "IPv6" : "IPv4"
        case "flags":
            return ["up", "broadcast", "loopback", "pointtopoint", "multicast"].filter(self.flags.contains).joined(
                separator: "|")
        case "port": return "0"
        case "mask_bits": return "\(self.prefix)"
        case "netmask": return self.text(~host)
        case "network": return self.text(number & ~host)
        case "broadcast": return self.isSix ? "" : self.text(number | host)
        case "first_usable": return self.text((number & ~host) + edge)
        case "last_usable": return self.text((number | host) - edge)
        case "size": return host == .max ? "340282366920938463463374607431768211456" : "\(host + 1)"
        case "uint32", "uint128": return "\(number)"
        case "binary": return padded(String(number, radix: 2), self.bits)
        case "hex": return padded(String(number, radix: 16), self.bits / 4)
        case "octets": return self.bytes(number).map { "\($0)" }.joined(separator: " ")
        default: throw Failure(text: "\(name) is not a known attribute; use address, name or type, for example")
        }
    }

    static func test(_ flag: String) throws(Failure) -> (Self) -> Bool {
        func within(_ ranges: String...) -> (Self) -> Bool {
            { one in ranges.contains { AddressRange($0)?.contains(one.address) == true } }
        }
        switch flag {
        case "up", "broadcast", "loopback", "multicast", "pointtopoint", "point-to-point":
            return { $0.flags.contains(flag.filter { $0 != "-" }) }
        case "down": return { !$0.isUp }
        case "forwardable": return \.isForwardable
        case "global unicast": return { $0.isForwardable && !within("224.0.0.0/4", "ff00::/8")($0) && $0.number != 0 }
        case "link-local unicast": return within("169.254.0.0/16", "fe80::/10")
        case "link-local multicast": return within("224.0.0.0/24", "ff02::/16")
        case "interface-local multicast": return within("ff01::/16")
        case "unspecified": return { $0.number == 0 }
        default: throw Failure(text: "\(flag) is not a known flag; use up, forwardable or global unicast, for example")
        }
    }

    /// The function `math`. Its sums wrap around: those of `network` within the network, where -1 is the last address.
    func calculated(_ operation: String, _ value: String) throws(Failure) -> Self {
        var result: Self = self
        let host: UInt128 = self.hostBits(after: self.prefix)
        switch (operation, Int(value), value.hasPrefix("+") || value.hasPrefix("-")) {
        case ("address", let step?, true): result.address = self.text(self.number &+ UInt128(truncatingIfNeeded: step))
        case ("network", let step?, true):
            result.address = self.text(self.number & ~host | UInt128(truncatingIfNeeded: step) & host)
        case ("mask", let bits?, _) where (0...self.bits).contains(bits):
            (result.address, result.prefix) = (
                self.text(self.number & ~self.hostBits(after: bits)), min(bits, self.prefix)
            )
        default:
            throw Failure(
                text: "math needs \"address\" or \"network\" and a number with a sign, or \"mask\" and a length")
        }
        return result
    }
}
