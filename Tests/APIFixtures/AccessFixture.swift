import AccessPolicy
import Audit
import ClusterAPI
import HTTPAPI
import Protocol
import Synchronization
import Testing
import Units

/// The API of a cluster with access control and the default policy `deny`.
public struct AccessFixture: Sendable {
    public let fixture: APIFixture
    /// The number in the reset file.
    public let reset: ResetFile
    /// Decides whether tokens have expired.
    public let clock = SkippingClock()
    public let identities = TrustingProviders()

    public final class ResetFile: Sendable {
        private let number = Mutex<UInt64?>(nil)
        public var value: UInt64? {
            get { self.number.withLock { $0 } }
            set { self.number.withLock { $0 = newValue } }
        }
    }

    public final class SkippingClock: Sendable {
        private let skipped = Atomic<UInt64>(0)
        public var now: UInt64 { SystemClock.wallTime() + self.skipped.load(ordering: .relaxed) }
        public func skip(seconds: UInt64) { self.skipped.wrappingAdd(seconds * 1_000_000_000, ordering: .relaxed) }
    }

    /// - Parameter isOpen: true while access control is off.
    public init(
        isOpen: Bool = false, audit: AuditTrail? = nil, serverAudit: AuditTrail? = nil,
        settings: HTTPAPISettings = HTTPAPISettings()
    ) {
        let reset = ResetFile()
        var settings = settings
        settings.defaultPolicy = "deny"
        settings.bootstrapReset = BootstrapReset(read: { reset.value }, remove: { reset.value = nil })
        self.reset = reset
        var access = AccessSettings()
        (access.isEnabled, access.defaultPolicy) = (!isOpen, .deny)
        let clock = self.clock
        self.fixture = APIFixture(
            settings: settings, access: access, identities: self.identities, audit: audit, serverAudit: serverAudit,
            wallTime: { clock.now })
    }

    /// Sends a request with a token; "" for none.
    public func ask(_ method: String, _ target: String, _ body: String = "", as token: String) async -> Reply {
        await self.fixture.ask(
            method, "/v1/" + target, body, headers: token.isEmpty ? [] : [("X-Consul-Token", token)])
    }

    /// The secret of the first management token.
    public func bootstrap() async -> String { await self.fixture.put("/v1/acl/bootstrap").text("SecretID") }

    /// The secret of a new token with these rules.
    public func token(_ rules: String, by management: String) async -> String {
        let name = "p\(rules.utf8.reduce(0) { ($0 &* 31 &+ Int($1)) % 1_000_003 })"
        let text = rules.replacing("\"", with: "\\\"").replacing("\n", with: "\\n")
        _ = await self.ask("PUT", "acl/policy", #"{"Name":"\#(name)","Rules":"\#(text)"}"#, as: management)
        return await self.ask("PUT", "acl/token", #"{"Policies":[{"Name":"\#(name)"}]}"#, as: management).text(
            "SecretID")
    }
}

extension Reply {
    /// The text of a field of the JSON object; "" if there is none.
    public func text(_ field: String) -> String { (try? JSONValue.parse(self.bytes))?.fields[field]?.text ?? "" }
}
