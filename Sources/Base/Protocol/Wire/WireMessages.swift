// The messages that every request needs. Each has its own functions, so that `WireWriter` and `WireReader` are compiled for
// exactly this type. `wireBytes` is nil for 2 GiB or more; `init(wire:)` throws SwiftProtobuf's errors.

extension LogEnvelope {
    public var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
    public init(wire: UnsafeRawBufferPointer) throws { self = try WireReader.message(wire) }
}

extension PeerFrame {
    public init(wire: UnsafeRawBufferPointer) throws { self = try WireReader.message(wire) }
}

extension PeerRaftMessage {
    public var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
}

extension PeerRequest {
    public var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
}

extension PeerResponse {
    public var wireBytes: [UInt8]? { WireWriter.bytes(of: self) }
}

/// The low three bits of a field's tag, as far as `WireWriter` and `WireReader` know them.
enum WireType: UInt64 {
    case varint = 0
    case fixed64 = 1
    case sized = 2
}

/// The message is left to SwiftProtobuf.
struct UnusualWire: Error {}
