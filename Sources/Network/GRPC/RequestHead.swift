import NIOCore
import NIOHPACK

/// The beginning of a call: method, metadata and timeout.
struct RequestHead: Sendable {
    /// `/package.Service/Method`.
    let method: String
    let headers: HPACKHeaders
    /// Nil for no time limit.
    let timeout: TimeAmount?

    /// The response to a request that is not valid gRPC. A plain HTTP client reads the status, a gRPC client the error.
    struct Refusal: Error {
        var status = 200
        var error: GRPCError
    }

    init(_ headers: HPACKHeaders) throws(Refusal) {
        func refuse(_ status: Int, _ text: String) -> Refusal {
            Refusal(status: status, error: .status(.invalidArgument, text))
        }
        guard headers.first(name: ":method") == "POST" else {
            throw refuse(405, "gRPC requests must use the method POST")
        }
        guard let type = headers.first(name: "content-type"), Self.isGRPC(type) else {
            throw refuse(415, "gRPC requests must have the content-type application/grpc")
        }
        // Without this header, a proxy may drop the trailers, and with them the status of the call.
        guard headers.first(name: "te") == "trailers" else {
            throw refuse(400, "gRPC requests must have the header te: trailers")
        }
        self.timeout = try headers.first(name: "grpc-timeout").map { text throws(Refusal) in
            guard let timeout = CallTimeout.read(text) else { throw refuse(200, "invalid grpc-timeout \"\(text)\"") }
            return timeout
        }
        self.method = headers.first(name: ":path") ?? ""
        self.headers = headers
    }

    /// `application/grpc`, optionally followed by `+format` or parameters.
    static func isGRPC(_ type: String) -> Bool {
        let name = "application/grpc"
        guard type.utf8.count >= name.utf8.count, type.prefix(name.count).lowercased() == name else { return false }
        return ["", "+", ";"].contains(String(type.dropFirst(name.count).prefix(1)))
    }

    /// - Parameter metadata: the names must be in lower case.
    static func headers(
        _ method: String, authority: String, scheme: String, timeout: TimeAmount?, metadata: [(String, String)]
    ) -> HPACKHeaders {
        var headers = HPACKHeaders([
            (":method", "POST"), (":scheme", scheme), (":path", method), (":authority", authority),
            ("te", "trailers"), ("content-type", "application/grpc"), ("user-agent", "serai"),
        ])
        if let timeout { headers.add(name: "grpc-timeout", value: CallTimeout.text(timeout)) }
        headers.add(contentsOf: metadata.map { ($0.0, $0.1) })
        return headers
    }
}

/// The header `grpc-timeout`: up to eight digits and a unit.
public enum CallTimeout {
    private static let units: [(letter: Character, nanoseconds: Int64)] = [
        ("n", 1), ("u", 1_000), ("m", 1_000_000), ("S", 1_000_000_000), ("M", 60_000_000_000), ("H", 3_600_000_000_000),
    ]
    /// One year. A longer timeout is practically no limit, and the largest ones do not fit into a deadline.
    static let longest = TimeAmount.hours(365 * 24)

    public static func read(_ text: String) -> TimeAmount? {
        guard let unit = self.units.first(where: { $0.letter == text.last }) else { return nil }
        let digits = text.dropLast()
        guard (1...8).contains(digits.count), digits.allSatisfy({ $0.isASCII && $0.isNumber }),
            let value = Int64(digits)
        else { return nil }
        let (time, isTooLong) = value.multipliedReportingOverflow(by: unit.nanoseconds)
        return isTooLong ? self.longest : min(.nanoseconds(time), self.longest)
    }

    /// Uses the smallest unit in which the time has at most eight digits. Rounds up.
    public static func text(_ timeout: TimeAmount) -> String {
        let time = max(min(timeout, self.longest).nanoseconds, 1)
        for unit in self.units {
            let value = (time + unit.nanoseconds - 1) / unit.nanoseconds
            if value < 100_000_000 { return "\(value)\(unit.letter)" }
        }
        return "99999999H"
    }
}
