import AWS
import Units

/// When a server makes backups, and where it keeps them.
public struct BackupSchedule: Sendable, Equatable {
    public var place: BackupPlace
    public var interval = Nanoseconds.seconds(3600)
    /// How many backups stay; 0 for all.
    public var retain = 30

    public init(place: BackupPlace) { self.place = place }
}

public enum BackupPlace: Sendable, Equatable, CustomStringConvertible {
    case folder(String)
    case s3(S3Location)

    /// The path or the URL. It has no credentials.
    public var description: String {
        switch self {
        case .folder(let path): path
        case .s3(let location): location.url
        }
    }

    /// - Parameter dataDirectory: a folder on its disk does not use up the room that the log needs.
    public func open(sparing dataDirectory: String? = nil) async throws -> any BackupStore {
        switch self {
        case .folder(let path): FolderStore(path: path, spared: dataDirectory)
        case .s3(let location): S3Store(folder: try await S3Folder(location))
        }
    }
}

/// Why there is no backup. The text is for operators, and has no secret.
struct BackupError: Error, CustomStringConvertible {
    let description: String

    init(_ text: String) { self.description = text }
}
