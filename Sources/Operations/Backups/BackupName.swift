import Units

/// The name of a scheduled backup, such as `serai-1f3a9c2e-00000042-20261227T073000Z-9be1c0d4.snap`.
public struct BackupName: Sendable, Hashable, Comparable, CustomStringConvertible {
    /// The beginning of the cluster's id.
    public let cluster: String
    /// Only this number orders the backups of a cluster. Clocks jump, and indexes fall with a restore into new servers.
    public let number: Int
    /// Seconds since 1970.
    public let time: Int
    /// Servers that start without data begin another series, also if they have the cluster's key. So the backups of their
    /// empty state never replace those that somebody is about to restore.
    public let series: String

    public init(cluster: String, number: Int, time: Int, series: String) {
        self.cluster = cluster
        self.number = number
        self.time = time
        self.series = series
    }

    /// Nil for every name that a server would not write.
    public init?(_ text: String) {
        let parts = text.dropLast(Self.ending.count).split(separator: "-").map { Array($0.utf8) }
        func number(_ digits: ArraySlice<UInt8>) -> Int { Int(String(decoding: digits, as: UTF8.self)) ?? -1 }
        func isID(_ part: [UInt8]) -> Bool { part.count == 8 && part.allSatisfy { hexDigit($0) != nil } }
        guard parts.count == 5, isID(parts[1]), isID(parts[4]), parts[3].count == 16 else { return nil }
        let at = parts[3]
        guard
            let time = CivilTime(
                year: number(at[0..<4]), month: number(at[4..<6]), day: number(at[6..<8]), hour: number(at[9..<11]),
                minute: number(at[11..<13]), second: number(at[13..<15]))
        else { return nil }
        self.init(
            cluster: String(decoding: parts[1], as: UTF8.self), number: number(parts[2][...]),
            time: time.secondsSince1970, series: String(decoding: parts[4], as: UTF8.self))
        guard self.number > 0, self.description == text else { return nil }
    }

    private static let ending = ".snap"

    /// What the names of a cluster begin with; for nil, those of all clusters.
    public static func beginning(cluster: String?) -> String { "serai-" + (cluster.map { $0 + "-" } ?? "") }

    public var description: String {
        let civil = CivilTime(secondsSince1970: self.time)
        let moment = "\(civil.dateText.filter(\.isNumber))T\(civil.clockText.filter(\.isNumber))Z"
        return "\(Self.beginning(cluster: self.cluster))\(self.number.padded(to: 8))-\(moment)-\(self.series)"
            + Self.ending
    }

    public static func < (left: BackupName, right: BackupName) -> Bool {
        (left.cluster, left.number, left.time, left.series) < (right.cluster, right.number, right.time, right.series)
    }
}
