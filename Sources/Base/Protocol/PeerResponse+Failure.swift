import Units

extension PeerResponse {
    /// Without meaning if `error` is empty. `RefusalWire` has further kinds for writes.
    public var failureKind: FailureKind { FailureKind(status: self.errorCode) }

    /// An answer that reports a failure. `notProposed` is true when the write is certainly not in the log.
    public static func failure(_ kind: FailureKind, _ text: String, notProposed: Bool = false) -> PeerResponse {
        var response = PeerResponse()
        response.error = text
        response.errorCode = UInt32(clamping: kind.status)
        response.notProposed = notProposed
        return response
    }
}
