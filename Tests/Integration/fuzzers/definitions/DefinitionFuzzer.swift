import APIModel
import FuzzDriver
import JSON
import LocalAgent
import Units

/// Input: the definition of a service or a check in JSON. The decoder must refuse it with a reason or decode it. The
/// JSON blocks that the catalog stores must not change when they are decoded and encoded again.
private func check(_ input: [UInt8]) {
    guard let value = try? JSONValue.parse(input) else { return }
    do throws(JSONError) {
        let service = try DefinitionDecoder.service(value)
        invariant(service.validate() != "", "refused without a word")
        invariant(service.sidecar.count <= 1, "more than one sidecar")
        checkBlocks(of: service)
    } catch {
        invariant(!error.text.isEmpty, "an error without a text")
    }
    do throws(JSONError) {
        let check = try DefinitionDecoder.check(value)
        invariant(check.validate() != "", "refused without a word")
        invariant(check.validate() != nil || !check.type.isEmpty, "a check that can run has no type")
    } catch {
        invariant(!error.text.isEmpty, "an error without a text")
    }
}

private func checkBlocks(of service: ServiceDefinition) {
    var blocks: [JSONValue.Field] = []
    for (name, bytes) in [("Proxy", service.proxyJSON), ("Connect", service.connectJSON)] where !bytes.isEmpty {
        guard let block = try? JSONValue.parse(bytes) else { return invariant(false, "\(name) is kept as no JSON") }
        blocks.append(.init(name: name, value: block))
    }
    do throws(JSONError) {
        let again = try DefinitionDecoder.service(.object(blocks))
        invariant(again.proxyJSON == service.proxyJSON, "Proxy changes when it is read again")
        invariant(again.connectJSON == service.connectJSON, "Connect changes when it is read again")
    } catch {
        invariant(false, "what is kept can't be read: \(error.text)")
    }
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
