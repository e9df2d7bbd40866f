import Glibc

/// Swift's thread pool reads the state of its threads from `/proc`, and ends the process with SIGILL if it does not find one.
public enum ProcessFiles {
    /// True if `/proc` is that of another PID namespace.
    public static var areForeign: Bool {
        var target: [CChar] = [CChar](repeating: 0, count: 32)
        let count: Int = readlink("/proc/self", &target, target.count)
        // The link leads nowhere if that namespace does not contain this process.
        if count < 0 { return errno == ENOENT && access("/proc/1", F_OK) == 0 }
        return String(decoding: target.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self) != "\(getpid())"
    }
}
