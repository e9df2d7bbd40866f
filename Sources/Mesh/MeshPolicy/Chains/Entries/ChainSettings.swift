import JSON
import Units

/// What `service-defaults` and `proxy-defaults` say about a chain.
struct ChainSettings: Sendable {
    /// In lower case; empty if the entry does not name one.
    var protocolText: String
    var meshGatewayMode: String
    /// The server name of a service outside of the mesh.
    var externalServerName: String
    var localityMode: String = ""

    init(serviceDefaults fields: EntryFields) {
        self.protocolText = fields.text("Protocol").asciiLowercased
        self.meshGatewayMode = fields.object("MeshGateway").text("Mode")
        self.externalServerName = fields.text("ExternalSNI")
    }

    init(proxyDefaults fields: EntryFields) {
        // An unknown protocol is kept, because chains show it.
        let written = fields.object("Config").text("protocol").asciiLowercased
        self.protocolText = fields.proxyConfig.values["protocol"]?.text ?? written
        self.meshGatewayMode = fields.object("MeshGateway").text("Mode")
        self.externalServerName = ""
        self.localityMode = fields.object("PrioritizeByLocality").text("Mode")
    }
}
