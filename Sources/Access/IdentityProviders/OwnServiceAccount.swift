import Files
import NIOPosix

/// The service account of a server that runs in a pod. Many API servers refuse anonymous requests for their public keys, but
/// each account may read them.
enum OwnServiceAccount {
    /// Only this URL gets the token, because only Kubernetes can say where its host is.
    private static let keysURL: String = "https://kubernetes.default.svc/openid/v1/jwks"
    /// The kubelet replaces it while the pod runs.
    private static let tokenFile: String = "/var/run/secrets/kubernetes.io/serviceaccount/token"

    /// The request stays anonymous without a token.
    static func authorize(_ request: inout ProviderRequest) async {
        guard request.url == Self.keysURL else { return }
        let text: String? = try? await NIOThreadPool.singleton.runIfActive { OpenFile.text(of: Self.tokenFile) }
        guard let token: Substring = text?.split(whereSeparator: \.isWhitespace).first else { return }
        request.headers["Authorization"] = "Bearer \(token)"
        request.followsRedirects = false
    }
}
