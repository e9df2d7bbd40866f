import Testing

@Suite struct LeftOverIntentionsTests {
    private let stage: Stage

    init() throws { self.stage = try Stage() }

    @discardableResult
    private func perform(_ event: String) throws -> [String] {
        try self.stage.perform(event.split(separator: " ").map(String.init))
    }

    @Test func aTransparentProxyKnowsAllLiveServicesAndOnlyTheNewestNamesWithoutInstances() throws {
        for name in ["live"] + (1...210).map({ "job-\($0)" }) {
            try self.perform(
                #"entry {"Kind":"service-intentions","Name":"\#(name)","Sources":[{"Name":"web","Action":"allow"}]}"#)
        }
        for event in ["instance sidecar live n1 10.0.0.1", "register web-1 transparent web", "sync", "open 1 web-1"] {
            try self.perform(event)
        }
        let lines: Set<String> = Set(try self.perform("view directory overview"))
        #expect(lines.isSuperset(of: ["follow live", "follow job-11", "follow job-210"]))
        #expect(!lines.contains("follow job-10"))
        try self.perform("instance sidecar job-1 n1 10.0.0.1")
        #expect(try self.perform("view directory").contains("follow job-1"))
    }
}
