import NIOCore
import Units

public struct WebRequest: Sendable {
    public var url: WebURL
    public var method: String
    /// A Host field replaces the host of the URL, and an Authorization field replaces the URL's credentials. The client
    /// sets the fields that determine the message's length itself and ignores the values given here.
    public var headers = HeaderFields()
    public var body = ByteBuffer()
    /// Sent instead of `body`, if that would be too large for memory.
    public var upload: Upload?
    /// The time limit for the whole exchange, including redirects and the complete body; nil for no limit.
    public var timeout: TimeAmount?
    /// The time limit for everything up to the response's header.
    public var headTimeout: TimeAmount?

    public init(_ method: String = "GET", _ url: WebURL) {
        self.method = method
        self.url = url
    }

    /// The request line and the header.
    /// - Parameter proxy: the one that reads the request and passes it on (RFC 9112 §3.2.2).
    func head(for proxy: WebURL?) throws(WebError) -> ByteBuffer {
        guard !self.method.isEmpty, self.method.utf8.allSatisfy(\.isTokenByte) else {
            throw .unsendable("net/http: invalid method " + quoted(self.method))
        }
        let origin = proxy == nil ? "" : "http://\(self.url.authority)"
        var text = "\(self.method) \(origin)\(self.url.target) HTTP/1.1\r\n"
        try Self.write(&text, "Host", self.authority)
        for field in self.fields(for: proxy) { try Self.write(&text, field.name, field.value) }
        return ByteBuffer(string: text + "Connection: close\r\n\r\n")
    }

    var authority: String { self.headers.first(name: "Host").flatMap { $0.isEmpty ? nil : $0 } ?? self.url.authority }

    /// The fields that all versions of HTTP send.
    func fields(for proxy: WebURL?) -> [HeaderFields.Field] {
        var fields: [HeaderFields.Field] = self.headers.all.filter { !Self.isOwn($0.name) }
        for (name, value) in [("Authorization", self.url.credentials), ("Proxy-Authorization", proxy?.credentials)] {
            if let value, !self.headers.contains(name: name) { fields.append(.init(name: name, value: value)) }
        }
        if self.body.readableBytes > 0 || ["POST", "PUT", "PATCH"].contains(self.method) {
            fields.append(.init(name: "Content-Length", value: "\(self.upload?.size ?? self.body.readableBytes)"))
        }
        return fields
    }

    private static func isOwn(_ name: String) -> Bool {
        ["host", "content-length", "transfer-encoding", "connection"].contains(name.asciiLowercased)
    }

    static func write(_ text: inout String, _ name: String, _ value: String) throws(WebError) {
        guard !name.isEmpty, name.utf8.allSatisfy(\.isTokenByte) else {
            throw .unsendable("net/http: invalid header field name " + quoted(name))
        }
        guard value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F || $0 == 0x09 }) else {
            throw .unsendable("net/http: invalid header field value for " + quoted(name))
        }
        text += name
        text += ": "
        text += value
        text += "\r\n"
    }
}

extension WebURL {
    /// The user and the password as the value of a header (RFC 7617).
    var credentials: String? {
        self.user.map { user in
            let pair = PercentEncoding.decoded(user) + (user.utf8.contains(UInt8(ascii: ":")) ? "" : ":")
            return "Basic " + Base64.encode(pair.utf8)
        }
    }
}

/// A body that is read while it is sent.
public struct Upload: Sendable {
    public var size: Int
    /// Returns the bytes from an offset on, at least one. It runs on an event loop, so only commands should read files here.
    public var read: @Sendable (_ offset: Int) throws -> [UInt8]

    public init(size: Int, read: @escaping @Sendable (_ offset: Int) throws -> [UInt8]) {
        (self.size, self.read) = (size, read)
    }
}

public struct WebResponse: Sendable {
    public var status: WebStatus
    public var headers: HeaderFields
    /// The connection is closed when the body is dropped before its end.
    public var body: WebBody
}
