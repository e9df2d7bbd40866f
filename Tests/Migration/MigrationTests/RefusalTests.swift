import ConsulImport
import ConsulRecords
import MessagePack
import Migration
import Testing

struct RefusalTests {
    @Test(arguments: [true, false]) func anEnvoyExtensionIsAnObstacle(hasOne: Bool) throws {
        let kind: PackedValue = .init("service-defaults")
        let extensions: PackedValue = hasOne ? .array([PackedValue(["Name": PackedValue("builtin/ext-authz")])]) : .null
        let entry: PackedValue = .init(["Kind": kind, "Name": PackedValue("web"), "EnvoyExtensions": extensions])
        let record: PackedValue = .raw(kind.encoded + PackedValue(["Entry": entry]).encoded)
        let parts: [[UInt8]] = [PackedValue(["LastIndex": .unsigned(5)]).encoded, [22], record.encoded]
        var (state, reader): (ConsulState, RecordReader) = (.init(), .init())
        for read in try reader.feed(Array(parts.joined())[...]) + reader.finish() { try state.add(read) }
        let obstacle: String = Translation(state, for: .init(now: 1)).extensionObstacle ?? ""
        #expect(obstacle.contains("service-defaults/web") == hasOne)
    }
}
