/// A server's own measurements. The leader does not have them.
public struct ServerFigures: Sendable, Equatable {
    /// How long a write of the log took in each minute of the last hour, the newest last: 99 of 100 took no longer, in
    /// milliseconds. Nil for minutes without a write.
    public var writeTimes: [Double?]
    /// The size of the server's files in bytes.
    public var storedBytes: UInt64
    /// The seconds until the server's certificate expires. Negative after that.
    public var certificateExpiry: Int64

    public init(writeTimes: [Double?] = [], storedBytes: UInt64 = 0, certificateExpiry: Int64 = 0) {
        self.writeTimes = writeTimes
        self.storedBytes = storedBytes
        self.certificateExpiry = certificateExpiry
    }
}
