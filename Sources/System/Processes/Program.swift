import Files
import FoundationEssentials
import Glibc

/// A program to run. It gets its own process group and the default action for every signal. It runs in the current folder of this
/// process.
public struct Program: Sendable {
    public enum Input: Sendable {
        /// `/dev/null`.
        case nothing
        /// The standard input of this process.
        case inherited
        /// A temporary file with these bytes. It is not a pipe, because a program that does not read its input would block a pipe.
        case bytes([UInt8])
        /// An open file of this process.
        case file(CInt)
    }

    public enum Output: Sendable, Equatable {
        /// The standard output and standard error of this process.
        case inherited
        /// This process reads standard output and standard error from one pipe.
        case read
        /// This process reads standard output. Standard error is discarded.
        case readWithoutErrors
        /// This process reads standard output and standard error from two pipes.
        case readApart
    }

    /// The program and its arguments. A program name without a slash is looked up in `PATH`.
    public var words: [String]
    /// Variables that are added to the environment of this process, or replace those there.
    public var environment: [String: String]
    public var input: Input
    public var output: Output
    /// Whether the program inherits the other open files of this process. Sockets are not close-on-exec: a program that keeps
    /// running would keep our ports and connections open.
    public var inheritsFiles: Bool

    public init(
        _ words: [String], environment: [String: String] = [:], input: Input = .nothing, output: Output = .read,
        inheritsFiles: Bool = false
    ) {
        self.words = words
        self.environment = environment
        self.input = input
        self.output = output
        self.inheritsFiles = inheritsFiles
    }

    /// Starts the program and does not wait for its end.
    public func start() throws(LaunchFailure) -> ChildProcess {
        guard let name = self.words.first, !name.isEmpty else { throw LaunchFailure("exec: no command") }
        if self.words.contains(where: { $0.utf8.contains(0) }) {
            throw LaunchFailure("exec: an argument holds a zero byte")
        }
        let input = try self.openInput()
        defer { if let input { fclose(input) } }
        var ends: (reading: CInt, writing: CInt)?
        if self.output != .inherited { ends = try Self.makePipe() }
        defer { if let ends { close(ends.writing) } }
        var errors: (reading: CInt, writing: CInt)?
        defer { if let errors { close(errors.writing) } }
        var isStarted = false
        defer { for case let file? in [ends?.reading, errors?.reading] where !isStarted { close(file) } }
        if self.output == .readApart { errors = try Self.makePipe() }
        let (code, id) = Orphans.exempt {
            self.spawn(
                name, input: input.map { fileno($0) }, output: ends?.writing,
                errors: self.output == .read ? ends?.writing : errors?.writing)
        }
        isStarted = code == 0
        if isStarted { return ChildProcess(id: id, output: ends?.reading, errors: errors?.reading) }
        if code == ENOENT, !name.contains("/") {
            throw LaunchFailure("exec: \"\(name)\": executable file not found in $PATH")
        }
        throw LaunchFailure("fork/exec \(name): \(LaunchFailure.reason(code))")
    }

    private func openInput() throws(LaunchFailure) -> UnsafeMutablePointer<FILE>? {
        guard case .bytes(let bytes) = self.input else { return nil }
        guard let file = tmpfile() else {
            throw LaunchFailure("can't create a temporary file: \(LaunchFailure.reason(errno))")
        }
        guard fwrite(bytes, 1, bytes.count, file) == bytes.count, fflush(file) == 0 else {
            let code = errno
            fclose(file)
            throw LaunchFailure("can't create a temporary file: \(LaunchFailure.reason(code))")
        }
        rewind(file)
        return file
    }

    static func makePipe() throws(LaunchFailure) -> (reading: CInt, writing: CInt) {
        var ends: [CInt] = [-1, -1]
        guard pipe(&ends) == 0 else { throw LaunchFailure("pipe: \(LaunchFailure.reason(errno))") }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        return (ends[0], ends[1])
    }

    /// Returns the error number, or 0, and the process id.
    private func spawn(_ name: String, input: CInt?, output: CInt?, errors: CInt?) -> (CInt, pid_t) {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        self.setFiles(&actions, input: input, output: output, errors: errors)
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        Self.setSignalsAndGroup(&attributes)
        let variables = ProcessInfo.processInfo.environment.merging(self.environment) { $1 }
        var words = Self.copied(self.words)
        var settings = Self.copied(variables.map { "\($0.key)=\($0.value)" })
        defer { for text in words + settings { free(text) } }
        var id: pid_t = 0
        let code = posix_spawnp(&id, name, &actions, &attributes, &words, &settings)
        return (code, id)
    }

    private func setFiles(_ actions: inout posix_spawn_file_actions_t, input: CInt?, output: CInt?, errors: CInt?) {
        if let input {
            posix_spawn_file_actions_adddup2(&actions, input, 0)
        } else if case .file(let file) = self.input {
            posix_spawn_file_actions_adddup2(&actions, file, 0)
        } else if case .nothing = self.input {
            posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        }
        if let output {
            posix_spawn_file_actions_adddup2(&actions, output, 1)
            if let errors {
                posix_spawn_file_actions_adddup2(&actions, errors, 2)
            } else {
                posix_spawn_file_actions_addopen(&actions, 2, "/dev/null", O_WRONLY, 0)
            }
        }
        if !self.inheritsFiles { OpenFiles.close(&actions) }
    }

    /// This process blocks and ignores some signals. Its children must not.
    private static func setSignalsAndGroup(_ attributes: inout posix_spawnattr_t) {
        var all = sigset_t()
        sigfillset(&all)
        var none = sigset_t()
        sigemptyset(&none)
        posix_spawnattr_setsigdefault(&attributes, &all)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setpgroup(&attributes, 0)
        posix_spawnattr_setflags(
            &attributes, Int16(POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK))
    }

    /// Returns C strings and a nil at the end. The caller frees them.
    private static func copied(_ texts: [String]) -> [UnsafeMutablePointer<CChar>?] { texts.map { strdup($0) } + [nil] }
}

/// The reason why a program was not started, in the words of Go's os/exec.
public struct LaunchFailure: Error, CustomStringConvertible {
    public let description: String
    init(_ text: String) { self.description = text }

    fileprivate static func reason(_ code: CInt) -> String { systemReason(code).lowercased() }
}

/// Closes all files except the first three in a new program.
private enum OpenFiles {
    private typealias CloseFrom = @convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, CInt) -> CInt

    /// glibc has this function since 2.34, but its headers hide it from Swift.
    private static let closeFrom: CloseFrom? = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np").map {
        unsafeBitCast($0, to: CloseFrom.self)
    }

    /// Must be called after the actions that open the first three files.
    static func close(_ actions: inout posix_spawn_file_actions_t) {
        if let closeFrom = self.closeFrom { _ = closeFrom(&actions, 3) } else { self.closeEach(&actions) }
    }

    /// Other threads may open so many descriptors beyond the table before the child starts.
    private static let margin: Int = 1024

    /// Closes unused numbers too, because another thread may open a socket meanwhile. glibc ignores those that are not open.
    private static func closeEach(_ actions: inout posix_spawn_file_actions_t) {
        let end: Int = min(sysconf(CInt(_SC_OPEN_MAX)), (self.tableSize ?? 65_536) + self.margin)
        for file in 3..<max(CInt(clamping: end), 3) { posix_spawn_file_actions_addclose(&actions, file) }
    }

    /// All open descriptors are below this number. Nil without `/proc`.
    private static var tableSize: Int? {
        let lines: [Substring] = (OpenFile.text(of: "/proc/self/status") ?? "").split(separator: "\n")
        guard let line = lines.first(where: { $0.hasPrefix("FDSize:") }) else { return nil }
        return Int(line.drop(while: { !$0.isNumber }))
    }
}
