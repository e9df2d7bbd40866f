/// How a proxy reaches the services of another datacenter.
public enum MeshGatewayMode: String, Sendable {
    /// It connects to their sidecars.
    case direct = "none"
    /// It connects to a mesh gateway of its own datacenter, which connects to one of the other.
    case local
    /// It connects to a mesh gateway of the other datacenter.
    case remote

    /// Nil if the text is a mode, or empty.
    public static func problem(of text: String) -> String? {
        text.isEmpty || Self(rawValue: text) != nil ? nil : "\(quote(text)) is not none, local or remote"
    }
}

extension EntryFields {
    var meshGatewayMode: MeshGatewayMode? { MeshGatewayMode(rawValue: self.object("MeshGateway").text("Mode")) }
}
