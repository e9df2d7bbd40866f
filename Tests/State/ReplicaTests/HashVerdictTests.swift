import Raft
import Replica
import Testing
import Units

struct HashVerdictTests {
    /// Each server has one of three hashes, or none.
    @Test(arguments: 1...5) func noMajorityStopsAndNoOtherStateGoesOn(size: Int) {
        let ids = (1...size).map { NodeID(UInt64($0)) }
        let configuration = Configuration(voters: ids.map { Member(id: $0, name: "\($0)") })
        for choice in 0..<1 << (2 * size) {
            var hashes: [NodeID: [UInt8]] = [:]
            for (place, id) in ids.enumerated() {
                let hash = UInt8((choice >> (2 * place)) & 3)
                if hash > 0 { hashes[id] = [hash] }
            }
            var surviving: Set<[UInt8]> = []
            for (id, hash) in hashes {
                let verdict = HashVerdict(on: id, hashes: hashes, leader: ids[0], in: configuration)
                let equal = hashes.values.count { $0 == hash }
                #expect((verdict == .confirmed) == (2 * equal > size))
                if verdict == .confirmed || verdict == .undecided { surviving.insert(hash) }
            }
            if hashes[ids[0]] != nil { #expect(surviving.count == 1) }
        }
    }
}
