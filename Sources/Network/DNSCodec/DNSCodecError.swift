/// Why bytes are not a valid DNS message, or why a value can't be encoded. Offsets are in bytes from the start of the message.
public enum DNSCodecError: Error, Sendable, Equatable {
    /// The message ends inside of the field that starts at `offset`.
    case unexpectedEnd(offset: Int)
    /// A name of more than 255 bytes on the wire (RFC 1035 §3.1).
    case nameTooLong
    /// A label of more than 63 bytes (RFC 1035 §3.1).
    case labelTooLong
    /// There are two dots in a row, or a dot at the start of a name that is not the root.
    case emptyLabel
    /// A backslash is not followed by a character or by three digits up to 255.
    case badEscape
    /// A compression pointer does not point to an earlier position than its own name.
    case badPointer(offset: Int)
    /// The upper two bits of a label's length are 01 or 10.
    case badLabelType(offset: Int)
    /// The data of the record does not have the format that its type requires.
    case badRecordData(type: DNSRecordType, offset: Int)
    /// There is more than one OPT record, or one outside of the additional section, or one whose owner is not the root
    /// (RFC 6891 §6.1.1).
    case badOPT
    /// There are bytes after the last record that the header announces.
    case trailingBytes(offset: Int)
    /// The message has more than 65,535 bytes.
    case messageTooLarge
    /// A value does not fit into its field: a string over 255 bytes, record data over 65,535 bytes, or an address of
    /// the wrong length.
    case valueTooLarge(field: String)
}
