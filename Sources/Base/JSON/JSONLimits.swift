/// The limits of JSON in requests and answers.
public enum JSONLimit {
    /// The objects in one body. Each `{}` has two bytes there, and hundreds when it is decoded.
    public static let objects = 65_536
    /// The depth of a block that is stored as it was written. Answers put it into further objects and lists, and
    /// must still be readable.
    public static let storedDepth = 64
    /// The depth for reading answers. Earlier versions have stored blocks with up to 128 levels.
    public static let answerDepth = 160
    /// The bytes of one answer. Lists repeat rows, such as a node for each of its instances.
    public static let answerBytes = 256 << 20
    /// `?pretty` leaves a stored block with more bytes as it is. Indentation can make it 250 times as large.
    public static let prettyBlockBytes = 64 << 10
}

extension JSONValue {
    /// The number of objects. A `null` in a list counts too, because decoders take it for an empty object.
    public var objectCount: Int {
        switch self {
        case .object(let fields): fields.reduce(1) { $0 + $1.value.objectCount }
        case .array(let elements): elements.reduce(0) { $0 + ($1.isNull ? 1 : $1.objectCount) }
        case .null, .bool, .number, .string: 0
        }
    }

    /// The levels below this value.
    private var depth: Int {
        switch self {
        case .object(let fields): fields.reduce(0) { max($0, 1 + $1.value.depth) }
        case .array(let elements): elements.reduce(0) { max($0, 1 + $1.depth) }
        case .null, .bool, .number, .string: 0
        }
    }

    /// Throws if the block is too deep to be stored.
    public func demandStorable(as name: String) throws(JSONError) {
        if self.depth <= JSONLimit.storedDepth { return }
        throw JSONError("\(name): objects and lists are nested too deeply: at most \(JSONLimit.storedDepth) levels")
    }
}
