import JSON
import MessagePack

/// One record of Consul's state, as its backups have it in `state.bin`.
public struct ConsulRecord: Sendable {
    /// The types that Serai takes over or knows to be needless, by Consul's numbers.
    public enum Kind: UInt8, Sendable {
        case registration = 0
        case key = 2
        case session = 3
        case tombstone = 5
        case coordinates = 6
        case query = 7
        case autopilot = 9
        case oldBootstrap = 11
        case intention = 12
        case root = 13
        case providerState = 14
        case authorityConfig = 15
        case index = 16
        case token = 17
        case policy = 19
        case entry = 22
        case role = 23
        case bindingRule = 25
        case authMethod = 27
        case chunks = 29
        case federation = 30
        case systemMetadata = 31
        case virtualAddress = 32
        case freeAddress = 33
        case peering = 35
        case peerRoots = 38
        case peerSecrets = 40
        case resource = 42
    }

    public let type: UInt8
    public let value: PackedValue

    public var kind: Kind? { Kind(rawValue: self.type) }

    /// The record as Consul's API would show it, but for durations, which are nanoseconds. A config entry is unwrapped.
    public var json: JSONValue {
        get throws(DamagedState) {
            if self.kind == .virtualAddress, case .raw(let bytes) = self.value["IP"] {
                let offset: UInt32 = bytes.suffix(4).reduce(0) { $0 << 8 | UInt32($1) }
                return JSONValue(JSONValue(self.value, field: "").fields.merging(["IP": .number("\(offset)")]) { $1 })
            }
            guard self.kind == .entry else { return JSONValue(self.value, field: "") }
            do throws(PackedReader.Failure) {
                var reader: PackedReader = .init(self.value.bytes)
                let kind: PackedValue = try reader.next()
                var entry: PackedValue = try reader.next()["Entry"]
                if case .raw(let bytes) = entry {
                    reader = PackedReader(bytes)
                    entry = try reader.next()
                }
                // Some kinds have no such field.
                var fields: [String: JSONValue] = JSONValue(entry, field: "").fields
                fields["Kind"] = .string(kind.text)
                return JSONValue(fields)
            } catch {
                throw DamagedState("a config entry can't be read")
            }
        }
    }
}

/// Why bytes are not a state of Consul.
public struct DamagedState: Error, Sendable, Equatable, CustomStringConvertible {
    public let description: String

    public init(_ description: String) { self.description = description }
}

extension JSONValue {
    /// Fields that hold a time in Go's binary form.
    private static let times: Set<String> = [
        "CreatedAt", "UpdatedAt", "CreateTime", "ExpirationTime", "RotatedOutAt", "NotBefore", "NotAfter",
        "LegacyCreateTime", "LegacyUpdateTime", "LastTransitionTime",
    ]

    fileprivate init(_ value: PackedValue, field: String) {
        switch value {
        case .null: self = .null
        case .bool(let flag): self = .bool(flag)
        case .unsigned(let number): self = .number("\(number)")
        case .negative(let number): self = .number("\(number)")
        // A number from JSON is a float, also 1500.
        case .float(let number) where number.isFinite:
            self = .number(Int64(exactly: number).map { "\($0)" } ?? "\(number)")
        case .float: self = .null
        case .raw(let bytes) where (15...16).contains(bytes.count) && bytes[0] <= 2 && Self.times.contains(field):
            self = Self.time(bytes)
        case .raw: self = .string(value.text)
        case .array(let elements): self = .array(elements.map { JSONValue($0, field: "") })
        case .map(let entries):
            // Go writes free maps in no order, and equal records must give equal rows.
            let fields: [Field] = entries.map { entry in
                let name: String = if case .raw = entry.key { entry.key.text } else { "\(entry.key.number)" }
                return Field(name: name, value: JSONValue(entry.value, field: name))
            }
            self = .object(fields.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) })
        }
    }

    /// A version, seconds since the year 1, and nanoseconds. The zone after them says only how the time was shown.
    private static func time(_ bytes: [UInt8]) -> JSONValue {
        let (secondsBefore1970, latest): (UInt64, UInt64) = (62_135_596_800, 9_000_000_000)
        let seconds: UInt64 = bytes[1..<9].reduce(0) { $0 << 8 | UInt64($1) }
        let fraction: UInt64 = bytes[9..<13].reduce(0) { $0 << 8 | UInt64($1) }
        if seconds == 0 { return .null }
        let since1970: UInt64 = min(max(seconds, secondsBefore1970) - secondsBefore1970, latest)
        return .string(RFC3339.format(since1970 * 1_000_000_000 + fraction % 1_000_000_000))
    }
}
