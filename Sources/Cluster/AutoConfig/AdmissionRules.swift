import AccessPolicy
import Filter
import IdentityProviders

/// Which JWTs admit which client agents: `auto_config.authorization.static`.
public struct AdmissionRules: Sendable, Equatable {
    /// The settings of an auth method of the type `jwt`.
    public var method = AuthMethodSettings()
    /// Selectors that must all hold.
    public var assertions: [String] = []

    public init() {}

    /// The checks of auth methods name the fields of the API. Longer names come before their parts.
    private static let keys: [(field: String, key: String)] = [
        ("JWTValidationPubKeys", "jwt_validation_pub_keys"), ("JWKSURL", "jwks_url"), ("JWKSCACert", "jwks_ca_cert"),
        ("OIDCDiscoveryURL", "oidc_discovery_url"), ("OIDCDiscoveryCACert", "oidc_discovery_ca_cert"),
        ("ListClaimMappings", "list_claim_mappings"), ("ClaimMappings", "claim_mappings"),
    ]

    /// The first invalid setting, with its key. Nil when all are valid. It asks no provider.
    public var complaint: String? {
        if let text = self.methodComplaint {
            return Self.keys.reduce(text) { $0.replacing($1.field, with: $1.key) }
        }
        for text in self.assertions {
            do throws(AccessRecordError) { _ = try Self.filter(text, for: "node") } catch {
                return "claim_assertions: `\(text)` is invalid: \(error.text)"
            }
        }
        return nil
    }

    private var methodComplaint: String? {
        do throws(AccessRecordError) { try self.method.check() } catch { return error.text }
        do throws(IdentityError) { try self.method.checkReadable() } catch { return error.reason }
        return nil
    }

    /// Warnings about valid settings that admit more or less than one would think.
    public var remarks: [String] {
        let assertions = self.assertions.compactMap { try? ClaimAssertion($0) }
        var remarks: [String] = []
        if !assertions.contains(where: \.namesNode) {
            remarks.append("none of claim_assertions contains ${node}, so each accepted JWT fits every node name")
        }
        for assertion in assertions {
            var rule = BindingRule()
            rule.selector = assertion.selector(for: "node")
            remarks += rule.unmappedClaims(in: self.method).map {
                "claim_assertions use \($0), which neither claim_mappings nor list_claim_mappings defines"
            }
        }
        return remarks
    }

    /// Why the holder of a checked JWT can't have this name. Nil when all assertions hold.
    /// - Parameter node: must be valid for a `NodeIdentity`.
    public func refusal(of identity: ProvenIdentity, as node: String) -> String? {
        for (place, text) in self.assertions.enumerated() {
            // An assertion that can't be read with this name does not hold.
            if (try? Self.filter(text, for: node))?.admits(identity) == true { continue }
            return "the JWT is not for node \(node): number \(place + 1) of the server's claim_assertions does not hold"
        }
        return nil
    }

    private static func filter(_ text: String, for node: String) throws(AccessRecordError) -> RowFilter<ProvenIdentity>
    {
        let assertion = try ClaimAssertion(text)
        do throws(FilterError) { return try assertion.filter(for: node) } catch { throw AccessRecordError(error.text) }
    }
}
