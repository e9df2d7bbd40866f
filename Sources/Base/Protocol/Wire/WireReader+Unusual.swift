import FoundationEssentials
import SwiftProtobuf

// The types of fields that are left to SwiftProtobuf.
extension WireReader {
    func decodeSingularFloatField(value: inout Float) throws { throw UnusualWire() }
    func decodeSingularFloatField(value: inout Float?) throws { throw UnusualWire() }
    func decodeRepeatedFloatField(value: inout [Float]) throws { throw UnusualWire() }
    func decodeSingularDoubleField(value: inout Double?) throws { throw UnusualWire() }
    func decodeSingularInt32Field(value: inout Int32) throws { throw UnusualWire() }
    func decodeSingularInt32Field(value: inout Int32?) throws { throw UnusualWire() }
    func decodeRepeatedInt32Field(value: inout [Int32]) throws { throw UnusualWire() }
    func decodeSingularInt64Field(value: inout Int64) throws { throw UnusualWire() }
    func decodeSingularInt64Field(value: inout Int64?) throws { throw UnusualWire() }
    func decodeRepeatedInt64Field(value: inout [Int64]) throws { throw UnusualWire() }
    func decodeSingularUInt32Field(value: inout UInt32?) throws { throw UnusualWire() }
    func decodeRepeatedUInt32Field(value: inout [UInt32]) throws { throw UnusualWire() }
    func decodeSingularUInt64Field(value: inout UInt64?) throws { throw UnusualWire() }
    func decodeRepeatedUInt64Field(value: inout [UInt64]) throws { throw UnusualWire() }
    func decodeSingularSInt32Field(value: inout Int32) throws { throw UnusualWire() }
    func decodeSingularSInt32Field(value: inout Int32?) throws { throw UnusualWire() }
    func decodeRepeatedSInt32Field(value: inout [Int32]) throws { throw UnusualWire() }
    func decodeSingularSInt64Field(value: inout Int64) throws { throw UnusualWire() }
    func decodeSingularSInt64Field(value: inout Int64?) throws { throw UnusualWire() }
    func decodeRepeatedSInt64Field(value: inout [Int64]) throws { throw UnusualWire() }
    func decodeSingularFixed32Field(value: inout UInt32) throws { throw UnusualWire() }
    func decodeSingularFixed32Field(value: inout UInt32?) throws { throw UnusualWire() }
    func decodeRepeatedFixed32Field(value: inout [UInt32]) throws { throw UnusualWire() }
    func decodeSingularFixed64Field(value: inout UInt64?) throws { throw UnusualWire() }
    func decodeRepeatedFixed64Field(value: inout [UInt64]) throws { throw UnusualWire() }
    func decodeSingularSFixed32Field(value: inout Int32) throws { throw UnusualWire() }
    func decodeSingularSFixed32Field(value: inout Int32?) throws { throw UnusualWire() }
    func decodeRepeatedSFixed32Field(value: inout [Int32]) throws { throw UnusualWire() }
    func decodeSingularSFixed64Field(value: inout Int64) throws { throw UnusualWire() }
    func decodeSingularSFixed64Field(value: inout Int64?) throws { throw UnusualWire() }
    func decodeRepeatedSFixed64Field(value: inout [Int64]) throws { throw UnusualWire() }
    func decodeRepeatedBoolField(value: inout [Bool]) throws { throw UnusualWire() }
    func decodeSingularStringField(value: inout String?) throws { throw UnusualWire() }
    func decodeSingularBytesField(value: inout Data?) throws { throw UnusualWire() }
    func decodeRepeatedBytesField(value: inout [Data]) throws { throw UnusualWire() }
    func decodeSingularEnumField<E: Enum>(value: inout E?) throws where E.RawValue == Int { throw UnusualWire() }
    func decodeRepeatedEnumField<E: Enum>(value: inout [E]) throws where E.RawValue == Int { throw UnusualWire() }
    func decodeSingularGroupField<G: Message>(value: inout G?) throws { throw UnusualWire() }
    func decodeRepeatedGroupField<G: Message>(value: inout [G]) throws { throw UnusualWire() }

    func decodeMapField<Key, Value: MapValueType>(
        fieldType: _ProtobufMap<Key, Value>.Type, value: inout _ProtobufMap<Key, Value>.BaseType
    ) throws { throw UnusualWire() }

    func decodeMapField<Key, Value>(
        fieldType: _ProtobufEnumMap<Key, Value>.Type, value: inout _ProtobufEnumMap<Key, Value>.BaseType
    ) throws where Value.RawValue == Int { throw UnusualWire() }

    func decodeMapField<Key, Value>(
        fieldType: _ProtobufMessageMap<Key, Value>.Type, value: inout _ProtobufMessageMap<Key, Value>.BaseType
    ) throws { throw UnusualWire() }

    func decodeExtensionField(
        values: inout ExtensionFieldValueSet, messageType: any Message.Type, fieldNumber: Int
    ) throws { throw UnusualWire() }
}
