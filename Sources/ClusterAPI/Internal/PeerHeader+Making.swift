import Protocol

extension PeerHeader {
    public init(_ name: String, _ value: String) {
        self.init()
        self.name = name
        self.value = value
    }
}
