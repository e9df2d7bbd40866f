/// Gets the keys that identity providers publish, for proxies that check tokens.
public struct PublishedKeys: Sendable {
    /// The text is for the operator.
    public struct Failure: Error, CustomStringConvertible {
        public let description: String
    }

    private let client = ProviderClient()

    public init() {}

    /// - Parameter authorities: certificates in PEM that the server is checked with. Empty for the system's.
    public func load(_ url: String, authorities: String) async throws(Failure) -> [UInt8] {
        do throws(IdentityError) {
            return try await ProviderAddress.get(url, authorities: authorities) { request async throws(IdentityError) in
                try await self.client.send(request)
            }
        } catch {
            throw Failure(description: error.reason)
        }
    }
}
