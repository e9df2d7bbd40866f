import Glibc
import SystemPackage
import Units

/// The system's words for an error number, such as `No such file or directory`.
public func systemReason(_ code: Int32 = errno) -> String { Errno(rawValue: code).description }

public struct FileFailure: Error, Sendable, CustomStringConvertible {
    /// The operation that failed, such as `open`. Empty if the failure is in the content of the file.
    public let call: String
    public let path: String
    /// The error number. 0 if the content is at fault.
    public let code: Int32
    public let reason: String

    public init(_ call: String, _ path: String, _ code: Int32 = errno) {
        (self.call, self.path, self.code, self.reason) = (call, path, code, systemReason(code))
    }

    public init(contentOf path: String, _ reason: String) {
        (self.call, self.path, self.code, self.reason) = ("", path, 0, reason)
    }

    public var isMissing: Bool { self.code == ENOENT }

    /// The same wording as Go's: `open web.json: no such file or directory`.
    public var text: String {
        self.call.isEmpty
            ? "\(self.path): \(self.reason)"
            : "\(self.call) \(Secret.shown(path: self.path)): \(self.reason.lowercased())"
    }

    public var description: String { self.text }
}

/// Gives an error of swift-system its call and its path.
func attempt<Value>(_ call: String, _ path: String, _ body: () throws -> Value) throws(FileFailure) -> Value {
    do { return try body() } catch { throw FileFailure(call, path, (error as? Errno)?.rawValue ?? EIO) }
}
