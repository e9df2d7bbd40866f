import Certificates
import JSON

/// `/v1/connect/ca/roots` and `/v1/agent/connect/ca/roots`
public struct AgentRoots: Codable, Sendable {
    public struct Root: Codable, Sendable {
        public var ID: String
        public var Name: String
        @WriteOnly var SerialNumber: UInt64?
        @WriteOnly var SigningKeyID: String?
        @WriteOnly var ExternalTrustDomain: String?
        @WriteOnly var NotBefore: String?
        public var NotAfter: String
        public var RootCert: String
        @WriteOnly var IntermediateCerts: JSONPiece?
        public var Active: Bool
        @WriteOnly var PrivateKeyType: String?
        @WriteOnly var PrivateKeyBits: Int?
        @WriteOnly var CreateIndex: UInt64?
        @WriteOnly var ModifyIndex: UInt64?
    }

    @WriteOnly var ActiveRootID: String?
    public var TrustDomain: String
    public var Roots: [Root]

    /// - Parameter isSecondary: true in a secondary datacenter, where Consul always lists the intermediate.
    public init(_ roots: MeshRoots, isSecondary: Bool = false) {
        self.TrustDomain = roots.trustDomain
        self.Roots = roots.roots.map {
            Root(
                ID: $0.id, Name: $0.name,
                // Consul.NET reads a signed number.
                SerialNumber: $0.serialNumber & UInt64(Int64.max), SigningKeyID: $0.signingKeyID,
                ExternalTrustDomain: String(roots.trustDomain.prefix { $0 != "." }), NotBefore: $0.notBefore.inAPI,
                NotAfter: $0.notAfter.inAPI, RootCert: $0.certificate,
                // With only one root, no intermediates are needed here, because every leaf comes with its chain.
                IntermediateCerts: .orNull(roots.roots.count > 1 || isSecondary ? $0.intermediates.nilIfEmpty : nil),
                Active: $0.isActive, PrivateKeyType: $0.keyType, PrivateKeyBits: $0.keyBits,
                CreateIndex: $0.createIndex, ModifyIndex: $0.modifyIndex)
        }
        self.ActiveRootID = roots.activeID
    }
}

/// `/v1/agent/connect/ca/leaf/…`
public struct AgentLeaf: Codable, Sendable {
    @WriteOnly var SerialNumber: String?
    public var CertPEM: String
    public var PrivateKeyPEM: String
    @WriteOnly var Service: String?
    public var ServiceURI: String
    @WriteOnly var ValidAfter: String?
    @WriteOnly var ValidBefore: String?
    @WriteOnly var CreateIndex: UInt64?
    @WriteOnly var ModifyIndex: UInt64?
}

extension AgentLeaf {
    public init(_ leaf: MeshLeaf) {
        self.init(
            SerialNumber: leaf.serial, CertPEM: leaf.certificateChain, PrivateKeyPEM: leaf.privateKey,
            Service: leaf.service, ServiceURI: leaf.identity, ValidAfter: leaf.notBefore.inAPI,
            ValidBefore: leaf.notAfter.inAPI, CreateIndex: leaf.index, ModifyIndex: leaf.index)
    }
}

/// `/v1/connect/ca/status`. A text that does not apply is "".
public struct AuthorityStatus: Codable, Sendable {
    public var Provider: String
    public var IntermediateNotAfter: String
    public var SecondsLeft: Int64
    public var VaultRenewal: String
    public var VaultFailsSince: String
    public var VaultError: String
    /// Only while a secondary datacenter can't follow the primary's CA.
    public var PrimaryError: String?

    public init(_ authority: MeshAuthority?, failsSince: UnixSeconds?, reason: String, now: UnixSeconds) {
        self.Provider = authority?.state.isInVault ?? (failsSince != nil) ? "vault" : "consul"
        self.IntermediateNotAfter = authority?.signerExpiry?.inAPI ?? ""
        self.SecondsLeft = max(0, (authority?.signerExpiry?.rawValue ?? 0) - now.rawValue)
        self.VaultRenewal = authority?.plannedRenewal?.inAPI ?? ""
        (self.VaultFailsSince, self.VaultError) = (failsSince?.inAPI ?? "", reason)
    }
}

extension UnixSeconds {
    /// As in RFC 3339.
    public var inAPI: String { RFC3339.format(second: Int(self.rawValue)) }
}
