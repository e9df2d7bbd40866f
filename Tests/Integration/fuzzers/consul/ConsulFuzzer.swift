import ConsulRecords
import FuzzDriver
import JSON
import MessagePack
import Units

/// Input: the state in a backup of Consul. The first byte is the size of the pieces, which must make no difference.
private func check(_ input: [UInt8]) {
    guard let first = input.first else { return }
    let bytes = Array(input.dropFirst())
    let whole = try? records(bytes, piece: bytes.count + 1)
    invariant(
        whole?.map(\.value.encoded) == (try? records(bytes, piece: Int(first) + 1))?.map(\.value.encoded),
        "the pieces matter")
    for record in whole ?? [] {
        var reader = PackedReader(record.value.encoded)
        invariant((try? reader.next())?.encoded == record.value.encoded, "a value is not read as it was written")
        _ = (try? record.json)?.encoded()
    }
}

private func records(_ bytes: [UInt8], piece: Int) throws -> [ConsulRecord] {
    var reader = RecordReader()
    let first = try stride(from: 0, to: bytes.count, by: piece).flatMap { try reader.feed(bytes[$0...].prefix(piece)) }
    return first + (try reader.finish())
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
