import JSON
import Terminal
import Units

/// One key in the output of `kv export`. The case of field names is ignored, so the API's response to `?recurse` is read too.
struct ExportedKey {
    let key: String
    let flags: UInt64
    let value: [UInt8]

    /// Reads all keys before the first is written. An error names the line and the field.
    static func all(in bytes: [UInt8]) throws(CommandFailure) -> [ExportedKey] {
        func failure(at offset: Int, _ reason: String) -> CommandFailure {
            let line: Int = 1 + bytes.prefix(offset).count { $0 == UInt8(ascii: "\n") }
            return CommandFailure("Cannot unmarshal data: line \(line): \(reason). Nothing was imported")
        }
        var reader = JSONReader(bytes)
        var entries: [(offset: Int, json: JSONValue)] = []
        var isList: Bool = false
        do throws(JSONSyntaxError) {
            isList = try reader.token() == .array
            while isList, try reader.hasElement(isFirst: entries.isEmpty) {
                entries.append((reader.position, try reader.value(maximumDepth: 16)))
            }
            if isList { try reader.end() }
        } catch {
            throw failure(at: error.offset, "it is not JSON: \(JSONError(error).text)")
        }
        guard isList else {
            throw failure(at: 0, "it must be the output of kv export, a JSON list of {\"key\", \"flags\", \"value\"}")
        }
        var keys: [ExportedKey] = []
        for entry in entries {
            do throws(JSONError) { keys.append(try ExportedKey(entry.json)) } catch {
                throw failure(at: entry.offset, error.text)
            }
        }
        return keys
    }

    private init(_ json: JSONValue) throws(JSONError) {
        guard case .object(let written) = json else {
            throw JSONError("an entry must be an object with \"key\", \"flags\" and \"value\", not a JSON \(json.kind)")
        }
        let fields = JSONFields(written)
        // A missing value would empty the key.
        for name in ["key", "value"] where !fields.has(name) {
            guard let wrong = written.first(where: { Spelling.distance($0.name.lowercased(), name) <= name.count / 2 })
            else { continue }
            throw JSONError("unknown field \"\(wrong.name)\": did you mean \"\(name)\"?")
        }
        guard let key = fields["key"]?.text else { throw JSONError("the field \"key\" must be a text") }
        guard let flags = try? fields.uint64("flags") else {
            throw JSONError("the field \"flags\" of \(key) must be a whole number from 0 on")
        }
        guard let text = try? fields.string("value"), let value = try? Base64.decode(text) else {
            throw JSONError("Error base 64 decoding value for key \(key): the field \"value\" must be a text in base64")
        }
        (self.key, self.flags, self.value) = (key, flags, value)
    }
}
