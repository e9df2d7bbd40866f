import FoundationEssentials
import SwiftProtobuf

// The initializers for all sequences first find out what kind of sequence they have, or go through its iterator. These copy
// at once.

extension Data {
    public init(copying bytes: UnsafeRawBufferPointer) {
        self = bytes.baseAddress.map { Data(bytes: $0, count: bytes.count) } ?? Data()
    }

    public var array: [UInt8] { self.withUnsafeBytes { [UInt8](copying: $0) } }
}

extension [UInt8] {
    public init(copying bytes: UnsafeRawBufferPointer) {
        self.init(unsafeUninitializedCapacity: bytes.count) { memory, count in
            UnsafeMutableRawBufferPointer(memory).copyMemory(from: bytes)
            count = bytes.count
        }
    }
}
