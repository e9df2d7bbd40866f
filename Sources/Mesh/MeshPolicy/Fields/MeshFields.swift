// What the `mesh` entry may contain. `MeshSettings` reads it.

extension ConfigEntry.Kind {
    static let meshFields: [EntryField] = [
        EntryField.object("TransparentProxy", EntryField.flags("MeshDestinationsOnly")).always,
        EntryField.flags("AllowEnablingPermissiveMutualTLS"),
        EntryField.flags("ValidateClusters"),
        EntryField.object("TLS", EntryField.object("Incoming", tlsRange), EntryField.object("Outgoing", tlsRange)),
        EntryField.object(
            "HTTP", EntryField.flags("SanitizeXForwardedClientCert"), EntryField.object("Incoming", normalization)),
        EntryField.object("Peering", EntryField.flags("PeerThroughMeshGateways")),
    ].flatMap { $0 }

    static let tlsRange =
        EntryField.text("TLSMinVersion", "TLSMaxVersion").checked(.tlsVersion) + EntryField.texts("CipherSuites")

    private static let normalization = EntryField.object(
        "RequestNormalization",
        EntryField.flags("InsecureDisablePathNormalization")
            .checked(.notOffered("another spelling of a path would get past the intentions")),
        EntryField.flags("MergeSlashes").keptZero,
        EntryField.text("PathWithEscapedSlashesAction").checked(
            .oneOf(["IMPLEMENTATION_SPECIFIC_DEFAULT"] + RequestNormalization.EscapedSlashes.allCases.map(\.rawValue))),
        EntryField.text("HeadersWithUnderscoresAction")
            .checked(.oneOf(RequestNormalization.Underscores.allCases.map(\.rawValue))))
}

extension FieldRule {
    static let tlsVersion = FieldRule.oneOf(["TLS_AUTO", "TLSv1_2", "TLSv1_3"])
}

// MARK: - Further checks

extension EntryChecks {
    mutating func mesh(_ fields: EntryFields) {
        for direction in ["Incoming", "Outgoing"] {
            self.tls(fields.object("TLS").object(direction), at: "TLS.\(direction).")
        }
    }

    mutating func tls(_ fields: EntryFields, at path: String) {
        let range = TLSParameters(fields)
        if let minimum = range.minimum, let maximum = range.maximum {
            self.demand(minimum <= maximum, path + "TLSMinVersion", "is above TLSMaxVersion")
        }
        let suites = fields.texts("CipherSuites")
        for (place, name) in suites.enumerated() {
            self.demand(
                CipherSuite(rawValue: name) != nil, "\(path)CipherSuites[\(place)]",
                "\(quote(name)) is none of \(CipherSuite.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        self.demand(
            suites.isEmpty || range.minimum != .v1_3, path + "CipherSuites",
            "can't be chosen where TLSMinVersion is TLSv1_3")
        self.demand(
            suites.isEmpty || range.cipherSuites.contains(where: \.fitsTheMesh), path + "CipherSuites",
            "must have one with ECDSA: certificates of the mesh are of that kind")
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func mesh(_ fields: EntryFields) {
        self.note(
            ["PeerThroughMeshGateways"], of: fields.object("Peering"), at: "Peering.",
            "servers of peers connect directly")
    }
}
