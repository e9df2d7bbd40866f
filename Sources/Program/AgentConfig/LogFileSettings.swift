import Units

/// The settings of the log file and its rotation.
public struct LogFileSettings: Sendable, Equatable {
    /// Empty for no file. If it ends in `/`, it is a folder and the file is called `consul.log`.
    public var path = ""
    /// 0 for no limit.
    public var rotateBytes = 0
    public var rotateDuration: Nanoseconds = .seconds(24 * 3600)
    /// The number of rotated files to keep. 0 keeps all, a negative number keeps none.
    public var maximumFiles = 0
    public init() {}
}
