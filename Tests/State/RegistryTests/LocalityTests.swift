import FoundationEssentials
import Protocol
import Registry
import Testing

/// A service's locality and ports, which are stored in the `Connect` block of its row.
@Suite struct LocalityTests {
    private static let place = #"{"Region":"a\"}b","Zone":"\\"}"#

    private static let ports = #"[{"Name":"a","Port":1,"Default":true},{"Name":"]","Port":2,"Default":false}]"#

    private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    @Test(arguments: ["", "{}", #"{"Native":true}"#, #"{"Native":true,"X":{"Y":"}"}}"#])
    func theBlockAndTheLocalityComeApartAgain(_ connect: String) {
        let block = ConnectBlock(connect: Array(connect.utf8), locality: Array(Self.place.utf8))
        let again = ConnectBlock(block.bytes)
        #expect(self.text(again.locality) == Self.place)
        for (place, isByAgent) in [("", false), ("", true), (Self.place, false), (Self.place, true)] {
            let stored = ConnectBlock(
                connect: Array(connect.utf8), locality: Array(place.utf8), ports: Array(Self.ports.utf8),
                isByAgent: isByAgent)
            let read = ConnectBlock(stored.bytes)
            #expect(self.text(read.ports) == Self.ports && self.text(read.locality) == place)
            #expect(read.connect == again.connect && read.bytes == stored.bytes && read.isByAgent == isByAgent)
        }
        // An empty block is equivalent to a missing one.
        #expect(self.text(again.connect) == (connect == "{}" ? "" : connect))
        #expect(again.bytes == block.bytes)
        #expect(ConnectBlock(Array(connect.utf8)) == ConnectBlock(connect: Array(connect.utf8), locality: []))
    }

    @Test(
        arguments: [
            #"{"Locality":"#, #"{"Locality":{"#, #"{"Locality":{}"#, #"{"Locality":{},"#, #"{"Locality":{}}x"#,
            #"{"Locality":{"a":"\"#, #"{"Locality":"x"}"#, #"{"Locality":{}x}"#, #"{"Locality":{},}"#,
            #"{"Ports":["#, #"{"Ports":[],"#, #"{"Ports":[],}"#, #"{"Ports":{}}"#, #"{"Writer":"agent""#,
            #"{"Writer":"agent",}"#, #"{"Writer":"agent"}x"#,
        ])
    func whatHasAnotherFormIsLeftAsItIs(_ text: String) {
        #expect(ConnectBlock(Array(text.utf8)) == ConnectBlock(connect: Array(text.utf8), locality: []))
    }

    @Test func aRowHasAFieldForTheLocality() {
        let stored = ConnectBlock(connect: Array(#"{"Native":true}"#.utf8), locality: Array(Self.place.utf8))
        var message = LogService()
        message.connectJson = .init(stored.bytes)
        let row = ServiceInstance(message, node: "n")
        #expect(self.text(row.connectJSON) == #"{"Native":true}"#)
        #expect(self.text(row.localityJSON) == Self.place)
        #expect(row.message.connectJson == message.connectJson)
    }
}
