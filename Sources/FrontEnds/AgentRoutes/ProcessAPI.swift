import JSON
import Logging
import NIOCore
import Units

/// Access to the process and the machine on which this API runs.
public protocol ProcessAPI: Sendable {
    /// Returns a follower for new log lines of `level` and above, as text or as one JSON object per line. Nil when the
    /// maximum number of followers is reached.
    func followLog(_ level: Logger.Level, asJSON: Bool) -> (any LogFollower)?
    /// Returns information about memory, processors, disk and system, in the format of Consul's `/v1/agent/host`.
    func host() async -> JSONValue
    /// Nil if the node is ready. Anybody may read the reason, so it contains no names.
    func whyNotReady() async -> String?
}

/// A reader of the log. It stops when this object is released.
public protocol LogFollower: AnyObject, Sendable {
    /// Returns the lines since the last call, at least one. Nil when the task is cancelled. A reader that is too slow
    /// misses lines and is told how many. Only one task may call this at a time.
    func next() async -> ByteBuffer?
}

/// For processes without access to this information.
public struct NoProcessAPI: ProcessAPI {
    public init() {}
    public func followLog(_ level: Logger.Level, asJSON: Bool) -> (any LogFollower)? { nil }
    public func host() async -> JSONValue { .object([]) }
    public func whyNotReady() async -> String? { nil }
}
