/// Host names with letters outside of ASCII.
public enum InternationalName {
    /// The form for DNS and TLS, such as `xn--bcher-kva.example` (RFC 5891 §4.4). Any other name stays as it is.
    public static func ascii(_ name: String) -> String {
        // No host has a longer name, and the work grows with its square.
        if name.utf8.count > 1024 || name.utf8.allSatisfy({ $0 < 0x80 }) { return name }
        return name.lowercased().unicodeScalars.split(separator: ".", omittingEmptySubsequences: false).map { label in
            label.allSatisfy(\.isASCII) ? String(label) : "xn--" + self.punycode(label.map { Int($0.value) })
        }.joined(separator: ".")
    }

    /// RFC 3492 §6.3, with the numbers of §5.
    private static func punycode(_ points: [Int]) -> String {
        let digits: [UInt8] = Array("abcdefghijklmnopqrstuvwxyz0123456789".utf8)
        var output: [UInt8] = points.filter { $0 < 0x80 }.map { UInt8($0) }
        let plain: Int = output.count
        if plain > 0 { output.append(UInt8(ascii: "-")) }
        var (done, next, delta, bias): (Int, Int, Int, Int) = (plain, 0x80, 0, 72)
        for wanted in Set(points.filter { $0 >= 0x80 }).sorted() {
            delta += (wanted - next) * (done + 1)
            for point in points where point <= wanted {
                guard point == wanted else {
                    delta += 1
                    continue
                }
                var rest: Int = delta
                for step in stride(from: 36, to: Int.max, by: 36) {
                    let threshold: Int = min(max(step - bias, 1), 26)
                    if rest < threshold { break }
                    output.append(digits[threshold + (rest - threshold) % (36 - threshold)])
                    rest = (rest - threshold) / (36 - threshold)
                }
                output.append(digits[rest])
                bias = self.bias(delta / (done == plain ? 700 : 2), count: done + 1)
                (delta, done) = (0, done + 1)
            }
            (delta, next) = (delta + 1, wanted + 1)
        }
        return String(decoding: output, as: UTF8.self)
    }

    private static func bias(_ damped: Int, count: Int) -> Int {
        var (delta, base): (Int, Int) = (damped + damped / count, 0)
        while delta > 455 { (delta, base) = (delta / 35, base + 36) }
        return base + 36 * delta / (delta + 38)
    }
}
