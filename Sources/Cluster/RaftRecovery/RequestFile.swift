import Files
import FoundationEssentials
import Glibc
import Storage

/// What a command asks of the server that runs on a data directory.
public enum OperatorRequest: Codable, Sendable {
    case look
    /// `ticket` is that of the last look. So a request that was left behind can't take effect later.
    case recover(ticket: UInt64, invited: [UInt64])
    case rejoin(ticket: UInt64)
    case takeOver(ticket: UInt64, isConfirmed: Bool)
}

public enum OperatorAnswer: Codable, Sendable {
    case situation(Situation, ticket: UInt64)
    case recovered(kept: UInt64, copy: String)
    case putAside(path: String)
    case takeOver([TakenServer])
    case failed(String)
}

/// Carries one request to a running server, and its answer back. Who may write the folder of the log may ask. That needs no
/// leader and no token, works across containers, and leaves nothing behind. All calls block.
///
/// The command creates the file `raft/request`. The server locks it, removes its name, and replaces its content by the answer.
/// Both keep it open. So the command sees by the name whether the request was taken, and by the lock whether the server still
/// works on it.
public final class RequestFile: Sendable {
    private let descriptor: Int32
    private let path: String
    private static let bytesMax = 1 << 20

    private init(_ descriptor: Int32, path: String) {
        self.descriptor = descriptor
        self.path = path
    }

    deinit { close(self.descriptor) }

    private static func path(in directory: String) -> String { "\(directory)/raft/request" }

    // MARK: - The command

    public static func post(_ request: OperatorRequest, in directory: String) throws(StorageError) -> RequestFile {
        let path = Self.path(in: directory)
        let temporary = "\(path).tmp"
        unlink(temporary)
        let descriptor = open(temporary, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw Self.failure(temporary) }
        let file = RequestFile(descriptor, path: path)
        var folder = stat()
        if geteuid() == 0, lstat("\(directory)/raft", &folder) == 0 {
            _ = fchown(descriptor, folder.st_uid, folder.st_gid)
        }
        guard file.write(request), rename(temporary, path) == 0 else {
            let failure = Self.failure(temporary)
            unlink(temporary)
            throw failure
        }
        return file
    }

    public var isTaken: Bool {
        var status = stat()
        return fstat(self.descriptor, &status) == 0 && status.st_nlink == 0
    }

    /// False if the server has taken the request meanwhile.
    public func withdraw() -> Bool { !self.isTaken && unlink(self.path) == 0 }

    /// True when the server has answered or has ended.
    public var isReleased: Bool { self.isTaken && flock(self.descriptor, LOCK_EX | LOCK_NB) == 0 }

    public var answer: OperatorAnswer? { self.read() }

    // MARK: - The server

    /// Nil if nobody asks. The lock lasts as long as the result.
    public static func take(in directory: String) -> RequestFile? {
        let path = Self.path(in: directory)
        let descriptor = open(path, O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        let file = RequestFile(descriptor, path: path)
        return flock(descriptor, LOCK_EX | LOCK_NB) == 0 && unlink(path) == 0 && file.isTaken ? file : nil
    }

    public var request: OperatorRequest? { self.read() }

    public func give(_ answer: OperatorAnswer) {
        _ = self.write(answer)
        flock(self.descriptor, LOCK_UN)
    }

    // MARK: - Both

    private func write(_ value: some Encodable) -> Bool {
        guard let bytes = try? [UInt8](JSONEncoder().encode(value)) else { return false }
        return pwrite(self.descriptor, bytes, bytes.count, 0) == bytes.count
            && ftruncate(self.descriptor, off_t(bytes.count)) == 0
    }

    private func read<Value: Decodable>() -> Value? {
        var bytes = [UInt8](repeating: 0, count: Self.bytesMax)
        let count = pread(self.descriptor, &bytes, Self.bytesMax, 0)
        return count > 0 ? try? JSONDecoder().decode(Value.self, from: Data(bytes[..<count])) : nil
    }

    private static func failure(_ path: String) -> StorageError {
        .invalid("can't write \(path): \(systemReason())")
    }
}
