import Files
import FoundationEssentials
import Glibc
import Terminal

/// Replaces this process with Envoy.
public enum EnvoyProcess {
    /// How long, in seconds, Envoy keeps the connections of a filter chain that has left its listener.
    static let drainSeconds = 3

    /// Envoy inherits the limits of this process. Its Wasm runtime dies unless it may reserve 10 GB of addresses for each thread, and
    /// execute memory that it has written. systemd's `LimitAS` and `MemoryDenyWriteExecute` forbid that.
    static var allowsWasm: Bool {
        var limit = rlimit()
        guard getrlimit(Int32(RLIMIT_AS.rawValue), &limit) == 0, limit.rlim_cur == .max else { return false }
        let page: UnsafeMutableRawPointer? = mmap(nil, 1, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
        defer { munmap(page, 1) }
        return mprotect(page, 1, PROT_READ | PROT_WRITE | PROT_EXEC) == 0
    }

    /// Combines our arguments with the user's. The user's take precedence.
    public static func arguments(_ own: [String]) -> [String] {
        func has(_ names: String...) -> Bool {
            own.contains { argument in names.contains { argument == $0 || argument.hasPrefix($0 + "=") } }
        }
        var arguments: [String] = []
        if !has("--restart-epoch", "--hot-restart-version", "--parent-shutdown-time-s", "--base-id") {
            arguments.append("--disable-hot-restart")
        }
        if !has("--drain-time-s") { arguments += ["--drain-time-s", "\(self.drainSeconds)"] }
        if !has("--drain-strategy") { arguments += ["--drain-strategy", "immediate"] }
        return arguments + own
    }

    /// Returns only by throwing an error. The configuration contains a token, so it is not written to a file that has a
    /// name. Envoy inherits an open file and reads it from there.
    static func become(_ binary: String, configuration: String, arguments own: [String]) throws -> Never {
        let file = try self.unnamed(Array(configuration.utf8))
        let words = [binary, "--config-path", "/dev/fd/\(file)"] + self.arguments(own)
        var pointers: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0) } + [nil]
        // Clears the signal mask, because Envoy would inherit it and not receive the signals that this thread blocks.
        var mask = sigset_t()
        sigemptyset(&mask)
        pthread_sigmask(SIG_SETMASK, &mask, nil)
        execvp(binary, &pointers)
        let reason =
            errno == ENOENT ? "it is not in PATH; set -envoy-binary" : systemReason()
        throw CommandFailure("Error! Envoy can't be started (\(binary)): \(reason.lowercased())")
    }

    /// Returns an open file without a name, positioned at its start. Other processes can't find it.
    private static func unnamed(_ bytes: [UInt8]) throws -> Int32 {
        let folder = ProcessInfo.processInfo.environment["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
        var template = Array("\(folder)/envoy-bootstrap-XXXXXX".utf8CString)
        let file = mkstemp(&template)
        guard file >= 0 else {
            throw CommandFailure(
                "Error! Can't create a temporary file in \(folder): \(systemReason().lowercased())")
        }
        unlink(&template)
        if let error = OpenFile.write(bytes, to: file) {
            throw CommandFailure(
                "Error! Envoy's configuration can't be written: \(systemReason(error).lowercased())")
        }
        lseek(file, 0, SEEK_SET)
        return file
    }
}
