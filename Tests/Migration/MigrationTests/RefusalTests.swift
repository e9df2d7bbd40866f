import ConsulImport
import ConsulRecords
import MeshPolicy
import MessagePack
import Migration
import Registry
import Testing

struct RefusalTests {
    @Test(arguments: [true, false]) func onlyAnExtensionThatIsLostIsAnObstacle(losesOne: Bool) throws {
        let kind: PackedValue = .init("service-defaults")
        let arguments: PackedValue = .init([
            "Listener": PackedValue("inbound"), "Script": PackedValue("function envoy_on_request(call) end"),
        ])
        let lua: PackedValue = .init(["Name": PackedValue("builtin/lua"), "Arguments": arguments])
        let lambda: PackedValue = .init(["Name": PackedValue("builtin/aws/lambda")])
        let extensions: PackedValue = .array(losesOne ? [lambda, lua] : [lua])
        let entry: PackedValue = .init([
            "Kind": kind, "Name": PackedValue("web"), "Protocol": PackedValue("http"), "EnvoyExtensions": extensions,
            "MutualTLSMode": PackedValue("permissive"),
        ])
        let record: PackedValue = .raw(kind.encoded + PackedValue(["Entry": entry]).encoded)
        let parts: [[UInt8]] = [PackedValue(["LastIndex": .unsigned(5)]).encoded, [22], record.encoded]
        var (state, reader): (ConsulState, RecordReader) = (.init(), .init())
        for read in try reader.feed(Array(parts.joined())[...]) + reader.finish() { try state.add(read) }
        let translation: Translation = .init(state, for: .init(now: 1))
        let obstacle: String = translation.extensionObstacle ?? ""
        #expect(obstacle.contains("service-defaults/web") == losesOne)
        let taken: ConfigEntry = try #require(translation.rows.configEntry(.serviceDefaults, "web").value)
        #expect(String(decoding: taken.body, as: UTF8.self).contains("builtin/lua"))
        // No `mesh` entry allows it.
        #expect(taken.isPermissive)
    }
}
