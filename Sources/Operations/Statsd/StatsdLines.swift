import ClusterAPI
import LocalAgent

/// Turns the totals of a node into the lines of statsd. It remembers the last totals, because a collector adds up what it gets.
public struct StatsdLines: Sendable {
    public enum Dialect: Sendable {
        /// The values of labels become parts of the name.
        case statsd
        /// Labels become tags.
        case dogstatsd
    }

    var settings: StatsdSettings
    private let dialect: Dialect
    private let hostName: String
    private var last: [[String]: (count: Double, sum: Double)] = [:]

    /// A datagram of this size passes each usual network in one piece.
    private static let packetSize: Int = 1400

    public init(_ settings: StatsdSettings, _ dialect: Dialect, hostName: String) {
        (self.settings, self.dialect, self.hostName) = (settings, dialect, hostName)
    }

    /// The datagrams for what has happened since the last call.
    public mutating func packets(_ metrics: [Metric]) -> [String] {
        let before: [[String]: (count: Double, sum: Double)] = exchange(&self.last, with: [:])
        var packets: [String] = []
        for metric in metrics where metric.value.isFinite {
            let key: [String] = [metric.name] + metric.labels.map(\.value)
            self.last[key] = (metric.value, metric.times.sum)
            // A total that has fallen has begun again.
            let earlier: (count: Double, sum: Double) =
                before[key].flatMap { $0.count <= metric.value ? $0 : nil } ?? (0, 0)
            guard let line = self.line(metric, since: earlier) else { continue }
            if let size = packets.last?.utf8.count, size + line.utf8.count <= Self.packetSize {
                packets[packets.count - 1] += line
            } else {
                packets.append(line)
            }
        }
        return packets
    }

    private func line(_ metric: Metric, since earlier: (count: Double, sum: Double)) -> String? {
        var parts: [String] = metric.name.split(separator: ".").map(String.init)
        let isConsuls: Bool = parts.first == "consul"
        if isConsuls { parts[0] = self.settings.prefix }
        let count: Double = metric.value - earlier.count
        guard self.settings.allows(parts.filter { !$0.isEmpty }.joined(separator: ".")),
            metric.kind == .gauge || count > 0
        else { return nil }
        var tags: [String] = []
        switch self.dialect {
        case .statsd:
            if metric.kind == .gauge, !self.settings.omitsHostName {
                parts.insert(self.hostName, at: min(1, parts.count))
            }
            parts += metric.labels.map(\.value)
        case .dogstatsd:
            tags = (self.settings.tags + metric.labels.map { "\($0.name):\($0.value)" }).map {
                Self.safe($0, but: "|,")
            }
        }
        let value: String =
            switch metric.kind {
            case .gauge: "\(Self.text(metric.value))|g"
            case .counter: "\(Self.text(count))|c"
            // One line with the mean stands for all measurements.
            case .sample:
                "\(Self.text((metric.times.sum - earlier.sum) / count))|ms"
                    + (count > 1 ? "|@\(Self.text(1 / count))" : "")
            }
        let name: String = Self.safe(parts.filter { !$0.isEmpty }.joined(separator: "."), but: "|,:@#")
        // statsd takes a gauge with a sign for a change. Both lines travel in one datagram.
        let reset: String = self.dialect == .statsd && metric.kind == .gauge && metric.value < 0 ? "\(name):0|g\n" : ""
        return "\(reset)\(name):\(value)" + (tags.isEmpty ? "" : "|#" + tags.joined(separator: ",")) + "\n"
    }

    /// The number without an exponent. statsd would read the rate `4e-05` as 4.
    private static func text(_ value: Double) -> String {
        if let whole = Int64(exactly: value) { return "\(whole)" }
        let parts: [Substring] = "\(value.magnitude)".split(separator: "e")
        guard parts.count == 2, let exponent = Int(parts[1]) else { return "\(value)" }
        let (sign, digits): (String, String) = (value < 0 ? "-" : "", String(parts[0]).filter { $0 != "." })
        let zeros: Int = exponent < 0 ? -exponent - 1 : exponent + 1 - digits.count
        let padding = String(repeating: "0", count: max(0, zeros))
        return exponent < 0 ? "\(sign)0.\(padding)\(digits)" : "\(sign)\(digits)\(padding)"
    }

    /// Labels have the names of services and nodes, which must not end a field or a line.
    private static func safe(_ text: String, but marks: String) -> String {
        String(
            decoding: text.utf8.map { $0 <= 0x20 || marks.utf8.contains($0) ? UInt8(ascii: "_") : $0 }, as: UTF8.self)
    }
}
