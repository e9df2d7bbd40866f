// The messages that every request needs. Each has its own functions, so that `WireWriter` and `WireReader` are compiled for
// exactly this type. `wireBytes` is nil for 2 GiB or more; `init(wire:)` throws SwiftProtobuf's errors.

extension LogEnvelope {
    package var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
    package init(wire: UnsafeRawBufferPointer) throws { self = try WireReader.message(wire) }
}

extension PeerFrame {
    package init(wire: UnsafeRawBufferPointer) throws { self = try WireReader.message(wire) }
}

extension PeerRaftMessage {
    package var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
}

extension PeerRequest {
    package var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
}

extension PeerResponse {
    package var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
}

/// The low three bits of a field's tag, as far as `WireWriter` and `WireReader` know them.
enum WireType: UInt64 {
    case varint = 0
    case fixed64 = 1
    case sized = 2
}

/// The message is left to SwiftProtobuf.
struct UnusualWire: Error {}
