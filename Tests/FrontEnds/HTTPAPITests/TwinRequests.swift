import APIFixtures
import TestSupport

/// Random requests around the fast paths.
struct TwinRequests {
    var random: SeededGenerator

    init(seed: UInt64) { self.random = SeededGenerator(seed: seed) }

    // MARK: - Options, headers and tokens

    private static let keys = ["a", "a", "a", "a/b", "b", "secret", "", "%61", "a%2Fb", "%C3%A9", "a//b", "%00"]
    private static let lists = [
        "health/service/web", "health/service/web", "health/service/db", "health/service/WEB", "health/service/none",
        "catalog/service/web", "catalog/services", "health/nodes", "catalog/nodes", "health//service/web",
    ]
    private static let readOptions = [
        "stale", "stale", "stale=1", "consistent", "cached", "stale&max_stale=1s", "stale&max_stale=1s",
        "stale&max_stale=1h", "max_stale=1s", "max_stale=x", "wait=1ms", "wait=x", "index=0", "index=x", "pretty",
        "dc=dc1", "dc=dc2", "ns=default", "ns=x", "partition=x", "unknown=1", "a;b", "%zz", "st%61le",
    ]
    private static let keyOptions = [
        "raw", "raw", "keys", "recurse", "keys&separator=/", "flags=7", "flags=x", "cas=0", "cas=x", "cas=0&recurse",
        "acquire=\(TwinFixture.session)", "release=\(TwinFixture.session)", "acquire=none", "cas=1&release=x",
    ]
    private static let listOptions = [
        "passing", "passing=x", "tag=v0", "tag=v1", "near=_agent", "node-meta=a:b", "filter=Service.Port==80",
        "filter=(",
    ]
    private static let headers = [
        "Accept-Encoding: gzip", "Accept-Encoding: gzip", "accept-encoding: br, gzip;q=0", "Accept: text/plain",
        "Cache-Control: max-age=0", "Cache-Control: max-age=x", "X-Consul-Namespace: x", "X-Consul-Namespace: default",
        "X-Consul-Partition: x",
        "Origin: http://elsewhere.test", "Origin: http://localhost", "X-Forwarded-For: 192.0.2.1", "Idempotency-Key: x",
        "Idempotency-Key: aaaaaaaa/1", "Idempotency-Key: aaaaaaaa/2/2", "X-Serai-Agent: other", "X-Serai-Agent-Id: x",
        "Connection: keep-alive", "Last-Event-ID: 1", "Host: twice", "X_Odd:\tvalue ",
    ]
    private static let tokens =
        [
            TwinFixture.everything, TwinFixture.everything, TwinFixture.everything, TwinFixture.recovery,
            TwinFixture.id(7), "",
        ]
        + TwinFixture.rules.map(\.0)

    /// - Parameter index: that of the state. A blocking query waits for a millisecond.
    mutating func request(at index: UInt64) -> String {
        let isKey = self.random.chance(60)
        let methods = isKey ? ["GET", "GET", "GET", "PUT", "PUT", "DELETE"] : ["GET"]
        let method = self.random.chance(5) ? self.random.pick(["HEAD", "POST", "OPTIONS"]) : self.random.pick(methods)
        var options: [String] = []
        if self.random.chance(15) { options.append("wait=1ms&index=\(self.random.pick([1, index, index + 9]))") }
        while self.random.chance(40) {
            let own = isKey ? Self.keyOptions : Self.listOptions
            options.append(self.random.pick(self.random.chance(60) ? Self.readOptions : own))
        }
        var lines = ["Host: localhost"]
        while self.random.chance(25) { lines.append(self.random.pick(Self.headers)) }
        repeat {
            let token = self.random.pick(Self.tokens)
            switch self.random.below(8) {
            case 0: options.append("token=\(token)")
            case 1: lines.append("Authorization: Bearer \(token)")
            case 2: lines.append("authorization: bearer  \(token) more")
            case 3: lines.append("x-consul-TOKEN: \(token)")
            default: lines.append("X-Consul-Token: \(token)")
            }
        } while self.random.chance(10)
        let prefix = self.random.chance(95) ? "/v1/" : self.random.pick(["/%761/", "http://localhost/v1/"])
        let path = isKey ? "kv/" + self.random.pick(Self.keys) : self.random.pick(Self.lists)
        let body = method == "PUT" ? String(repeating: "v", count: self.random.pick([0, 1, 2, 3, 5, 8, 64, 65])) : ""
        if method == "PUT" { lines.append("Content-Length: \(body.utf8.count)") }
        let query = options.isEmpty ? "" : "?" + options.joined(separator: "&")
        return (["\(method) \(prefix)\(path)\(query) HTTP/1.1"] + lines + ["", body]).joined(separator: "\r\n")
    }

    // MARK: - Where a request begins and ends

    private static let values = [
        "", "1", "é\n\nb", "\r\n\r\n", "0\r\n\r\n", "GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n",
    ]

    /// A valid request in one of the spellings that clients use, and the value if it writes one. It has no token.
    mutating func spelling(isPlain: Bool) -> (text: String, value: String?) {
        let value = self.random.chance(70) ? self.random.pick(Self.values) : nil
        let key = isPlain ? "a" : self.random.pick(["a", "é"])
        var lines = ["\(value == nil ? "GET" : "PUT") /v1/kv/\(key) HTTP/1.1", "Host: x"]
        var (body, end) = (value ?? "", "\r\n")
        let length = "Content-Length: \(body.utf8.count)"
        switch isPlain ? 0 : self.random.below(7) {
        case 0: if value != nil { lines.append(length) }
        case 1: (lines, end) = (lines + [length], "\n")
        case 2: lines += [length, length.lowercased()]
        case 3: lines = [""] + lines + [length]
        case 4: lines += ["Expect: 100-continue", length]
        case 5: lines.append("Content-Length:  0\(body.utf8.count) ")
        default:
            lines.append("Transfer-Encoding: chunked")
            let chunk = body.isEmpty ? "" : "\(String(body.utf8.count, radix: 16))\r\n\(body)\r\n"
            body = chunk + self.random.pick(["0\r\n\r\n", "0\r\nA: b\r\n\r\n"])
        }
        return ((lines + ["", body]).joined(separator: end), value)
    }

    private static let damage = [
        "\r\n", "\n", "\r", " ", "\t", ":", "#", "%", "0", "9999", "\0", "é", "Content-Length: 1\r\n",
        "Transfer-Encoding: chunked\r\n", "Connection: close\r\n", "Upgrade: h2c\r\n",
    ]

    /// Removes a byte, or adds some anywhere or at the beginning of a line.
    mutating func damage(_ bytes: inout [UInt8]) {
        let lines = bytes.indices.filter { bytes[$0] == UInt8(ascii: "\n") }.map { $0 + 1 }
        switch self.random.below(3) {
        case 0: bytes.remove(at: self.random.below(bytes.count))
        case 1: bytes.insert(contentsOf: self.random.pick(Self.damage).utf8, at: self.random.below(bytes.count))
        default: bytes.insert(contentsOf: self.random.pick(Self.damage).utf8, at: self.random.pick(lines))
        }
    }
}
