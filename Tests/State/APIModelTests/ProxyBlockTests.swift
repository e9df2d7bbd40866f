import APIModel
import FoundationEssentials
import JSON
import Testing

@Suite struct ProxyBlockTests {
    private func stored(_ written: String, destinationType: String = "") throws(JSONError) -> String {
        let bytes = try CanonicalJSON.proxy(JSONValue.parse(written), destinationType: destinationType)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Every field is set.
    private static let whole =
        #"{"DestinationServiceName":"web","DestinationServiceID":"web1","LocalServiceAddress":"::1","#
        + #""LocalServicePort":80,"LocalServicePorts":[{"Name":"a","Port":81}],"LocalServiceSocketPath":"/s","#
        + #""Mode":"direct","TransparentProxy":{"OutboundListenerPort":82,"DialedDirectly":true},"Config":{"k":1},"#
        + #""Upstreams":[{"DestinationType":"service","DestinationNamespace":"n","DestinationPartition":"p","#
        + #""DestinationPeer":"e","DestinationName":"db","DestinationPort":"b","Datacenter":"dc2","#
        + #""LocalBindAddress":"::2","LocalBindPort":83,"LocalBindSocketPath":"/u","LocalBindSocketMode":"0660","#
        + #""Config":{"l":2},"MeshGateway":{"Mode":"local"}}],"MeshGateway":{"Mode":"none"},"#
        + #""Expose":{"Checks":true,"Paths":[{"ListenerPort":84,"Path":"/p","LocalPathPort":85,"Protocol":"http","#
        + #""ParsedFromCheck":true}]}}"#

    @Test func everyFieldIsReadAndWrittenAgain() throws {
        let block = ProxyBlock(stored: Array(Self.whole.utf8))
        #expect(block.destinationServiceID == "web1" && block.upstreams.first?.localBindPort == 83)
        #expect(String(decoding: block.json.encoded(), as: UTF8.self) == Self.whole)
        #expect(try self.stored(Self.whole) == Self.whole)
        #expect(try JSONDecoder().decode(ProxyBlock.self, from: Data(Self.whole.utf8)) == block)
    }

    @Test func everyPropertyIsInTheListOfItsType() {
        func isListed<Object: APIObject>(_ object: Object) -> Bool {
            Mirror(reflecting: object).children.map { $0.label?.lowercased() }
                == Object.shape.fields.map { $0.name.lowercased() }
        }
        #expect(isListed(ProxyBlock()) && isListed(ProxyBlock.Upstream()) && isListed(ProxyBlock.NamedPort()))
        #expect(isListed(ProxyBlock.TransparentProxy()) && isListed(ProxyBlock.MeshGateway()))
        #expect(isListed(ProxyBlock.Expose()) && isListed(ProxyBlock.ExposedPath()))
    }

    /// These are the bytes that released versions store.
    @Test(
        arguments: [
            ("null", ""), (#"{"Mode":"","Upstreams":[],"Other":null}"#, ""),
            (
                #"{"z":"<","local_service_port":1,"LocalServicePort":2,"transparent_proxy":{"dialed_directly":false}}"#,
                #"{"LocalServicePort":2,"Mode":"","TransparentProxy":{},"MeshGateway":{},"Expose":{},"z":"\u003c"}"#
            ),
            (
                #"{"upstreams":[null,{"mesh_gateway":{"mode":""},"destination_peer":7}],"mesh_gateway":{"mode":"x"}}"#,
                #"{"Mode":"","Upstreams":[null,{"DestinationType":"service","DestinationPeer":7,"DestinationName":"","#
                    + #""Datacenter":"","Config":null,"MeshGateway":{"mode":""}}],"MeshGateway":{"Mode":"x"},"Expose":{}}"#
            ),
            (
                #"{"expose":{"paths":[{"x":1,"path":"/"}]},"config":{"b":0,"a":1.0}}"#,
                #"{"Mode":"","Config":{"b":0,"a":1.0},"MeshGateway":{},"#
                    + #""Expose":{"Paths":[{"Path":"/","ParsedFromCheck":false,"x":1}]}}"#
            ),
        ] as [(String, String)])
    func theStoredBytesStayTheSame(_ written: String, _ expected: String) throws {
        #expect(try self.stored(written, destinationType: "service") == expected)
    }

    @Test(
        arguments: [
            ("[]", "array into Go value of type structs.ConnectProxyConfig"),
            (#"{"Upstreams":[{"local_bind_port":"1"}]}"#, "string into Go struct field .LocalBindPort of type int"),
            (#"{"Expose":{"Paths":{}}}"#, "object into Go struct field .Paths of type []structs.ExposePath"),
            (#"{"Config":[]}"#, "array into Go struct field .Config of type map[string]interface {}"),
        ])
    func aWrongTypeIsRefusedWithTheFieldsName(_ written: String, _ error: String) {
        #expect(throws: JSONError("json: cannot unmarshal \(error)")) { try self.stored(written) }
    }

    @Test func whatOlderVersionsStoredIsRead() {
        let stored = #"{"Mode":7,"LocalServicePort":"80","TransparentProxy":{"outbound_listener_port":15002.0}}"#
        let block = ProxyBlock(stored: Array(stored.utf8))
        #expect(block.mode == "" && block.localServicePort == 80)
        #expect(block.transparentProxy.outboundListenerPort == 15_002)
        #expect(ProxyBlock(stored: Array("{".utf8)) == ProxyBlock())
    }

    @Test func aReaderKnowsWhatWasNotTaken() throws {
        var reader = FieldReader<ProxyBlock>(
            try JSONValue.parse(#"{"mode":"direct","Upstreams":[{"X":1}],"Y":2}"#), at: "Proxy.")
        let (mode, upstreams) = (reader.take(\.mode), reader.objects(\.upstreams))
        #expect(mode == "direct" && Array(reader.rest.keys) == ["Y"])
        #expect(upstreams?.map(\.path) == ["Proxy.Upstreams[0]."])
    }

    @Test func anAgentLeavesOutSomeEmptyFields() throws {
        let stored = try JSONValue.parse(try self.stored(#"{"Upstreams":[{"DestinationName":"db"}]}"#))
        #expect(
            String(decoding: ProxyBlock.shape.inAgentAPI(stored).encoded(), as: UTF8.self)
                == #"{"Upstreams":[{"DestinationType":"","DestinationName":"db","MeshGateway":{}}],"#
                + #""MeshGateway":{},"Expose":{}}"#)
    }

    @Test func filesWriteTheNamesInSnakeCase() {
        #expect(
            ProxyBlock.shape.fields.prefix(2).map(\.snakeCaseName) == [
                "destination_service_name", "destination_service_id",
            ])
    }
}
