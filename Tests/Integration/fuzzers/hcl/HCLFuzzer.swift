import FuzzDriver
import HCL
import TextFiles
import Units

/// Input: a configuration document. The parser must refuse it with a position inside it, or the value, encoded as JSON,
/// must be the same when it is parsed again. The first byte determines the syntax.
private func check(_ input: [UInt8]) {
    guard let first = input.first else { return }
    // Files pass `PlainText`, and rules from the API don't.
    let raw = Array(input.dropFirst())
    let bytes = first & 2 == 0 ? raw : (try? PlainText.bytes(raw)) ?? raw
    let syntax: HCLDocument.Syntax = first & 1 == 0 ? .hcl : .json
    do throws(HCLError) {
        let value = try HCLDocument.parse(bytes, syntax: syntax, file: "f")
        check(value)
    } catch {
        let lines = bytes.count { $0 == UInt8(ascii: "\n") } + 1
        invariant((1...lines).contains(error.position.line), "\(error) in a document of \(lines) lines")
        invariant((1...(bytes.count + 1)).contains(error.position.column), "\(error)")
        invariant(!error.problem.isEmpty, "an error without a word")
    }
}

private func check(_ value: HCLValue) {
    do throws(HCLError) {
        let again = try HCLDocument.parse(Array(value.json.utf8), syntax: .json, file: "f")
        invariant(again.says(value), "\(value.json) became \(again.json)")
    } catch {
        invariant(false, "\(value.json): \(error)")
    }
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
