import NIOHPACK
import NIOHTTP2

/// How a call ended. The status is in the headers after the last message, or in the only headers.
public enum CallStatus {
    /// The largest length of a status text, in bytes. A client may reject headers of more than 8 KiB.
    private static let textMax = 2048

    /// - Parameter error: nil for success.
    static func add(_ error: GRPCError?, to headers: inout HPACKHeaders) {
        headers.add(name: "grpc-status", value: "\(error?.code.rawValue ?? 0)")
        guard let error else { return }
        if !error.message.isEmpty { headers.add(name: "grpc-message", value: self.encoded(error.message)) }
        // Tells a client that has sent a compressed message which encodings are supported.
        if error.code == .unimplemented { headers.add(name: "grpc-accept-encoding", value: "identity") }
    }

    /// The status in the server's last headers.
    static func read(_ headers: HPACKHeaders) -> Result<Void, GRPCError> {
        guard let text = headers.first(name: "grpc-status") else {
            return .failure(self.answered(headers) ?? .status(.unknown, "the server sent no grpc-status"))
        }
        let message = self.decoded(headers.first(name: "grpc-message") ?? "")
        guard let number = Int(text) else { return .failure(.status(.unknown, "status \(text): \(message)")) }
        if number == 0 { return .success(()) }
        guard let code = GRPCCode(rawValue: number) else {
            return .failure(.status(.unknown, "status \(number): \(message)"))
        }
        return .failure(.status(code, message))
    }

    /// The error in the server's first headers; nil when messages may follow.
    static func answered(_ headers: HPACKHeaders) -> GRPCError? {
        let status = headers.first(name: ":status") ?? "200"
        guard status == "200" else {
            return .status(self.code(ofHTTP: status), "the server responded with HTTP status \(status)")
        }
        guard let type = headers.first(name: "content-type") else { return nil }
        return RequestHead.isGRPC(type) ? nil : .status(.unknown, "the server responded with \(type)")
    }

    /// gRPC's own table for HTTP responses that do not come from gRPC, but for example from a proxy.
    private static func code(ofHTTP status: String) -> GRPCCode {
        switch status {
        case "400": .internalError
        case "401": .unauthenticated
        case "403": .permissionDenied
        case "404": .unimplemented
        case "429", "502", "503", "504": .unavailable
        default: .unknown
        }
    }

    /// The error for a stream that the other side has reset.
    static func reset(_ reason: HTTP2ErrorCode) -> GRPCError {
        let code: GRPCCode =
            switch reason {
            case .refusedStream: .unavailable
            case .cancel: .cancelled
            case .enhanceYourCalm: .resourceExhausted
            case .inadequateSecurity: .permissionDenied
            default: .internalError
            }
        return .status(code, "the other side has reset the stream, error \(reason.networkCode) of HTTP/2")
    }

    // MARK: - Texts

    /// Printable ASCII characters stay unchanged, except for the percent sign. Every other byte is written as `%` and
    /// two digits.
    public static func encoded(_ text: String) -> String {
        let digits = Array("0123456789ABCDEF".utf8)
        var bytes: [UInt8] = []
        for byte in text.utf8 {
            if bytes.count >= self.textMax { break }
            if (0x20...0x7E).contains(byte), byte != UInt8(ascii: "%") {
                bytes.append(byte)
            } else {
                bytes += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Invalid escapes stay unchanged.
    public static func decoded(_ text: String) -> String {
        let encoded = Array(text.utf8)
        var bytes: [UInt8] = []
        var place = 0
        while place < encoded.count {
            if encoded[place] == UInt8(ascii: "%"), place + 2 < encoded.count,
                let high = self.digit(encoded[place + 1]),
                let low = self.digit(encoded[place + 2])
            {
                bytes.append(high << 4 | low)
                place += 3
            } else {
                bytes.append(encoded[place])
                place += 1
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    private static func digit(_ byte: UInt8) -> UInt8? {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
        default: nil
        }
    }
}
