import FuzzDriver
import Peering
import Units

/// Input: differences from a peer, with a zero byte between them. One that is not taken must change nothing, and a sibling must be
/// able to follow. Each line that is a service must survive a round trip.
private func check(_ input: [UInt8]) {
    var (set, sibling) = (ExportSet(), ExportSet())
    for difference in input.split(separator: 0) {
        let before = set.digest
        if (try? set.apply(Array(difference))) == nil {
            invariant(set.digest == before, "a refused difference has an effect")
        }
        _ = try? sibling.apply(set.difference(from: sibling.digest))
        invariant(sibling.digest == set.digest, "the sibling has other services")
        for line in difference.split(separator: 10) {
            guard let service = try? ExportedService(line: Array(line)), let written = service.line else { continue }
            invariant((try? ExportedService(line: written)) == service, "\(service) is read differently")
        }
    }
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
