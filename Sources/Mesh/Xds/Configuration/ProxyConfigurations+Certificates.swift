import Certificates
import ClusterAPI
import Logging
import MeshCA
import MeshPolicy

// The certificates that API gateways show to their clients.

extension ProxyConfigurations {
    /// The secrets that are here. The others follow as soon as a server has sent them.
    func secrets(_ snapshot: ProxySnapshot) -> [EncodedResource] {
        snapshot.gatewayCertificates.compactMap { reference in
            switch reference.source {
            case .files(let chain, let key):
                do {
                    return try EncodedResource.certificate(reference, chain, key)
                } catch {
                    self.raiseMissing(reference, of: snapshot.registration.service, error)
                    return nil
                }
            case .stored:
                if let known = self.certificates[reference] { return known }
                self.fetch(reference, of: snapshot.registration.service)
                return nil
            }
        }
    }

    private func raiseMissing(_ reference: CertificateReference, of gateway: String, _ error: any Error) {
        self.raise(
            .certificate(reference),
            Problem(summary: "an API gateway waits for a certificate", reason: "\"\(reference.name)\": \(error)"),
            ["gateway": "\(gateway)"])
    }

    private func isUsed(_ reference: CertificateReference) -> Bool {
        self.proxies.values.contains { $0.snapshot?.gatewayCertificates.contains(reference) == true }
    }

    private func fetch(_ reference: CertificateReference, of gateway: String) {
        guard self.fetching.insert(reference).inserted else { return }
        Task {
            await self.follow(reference, of: gateway)
            self.fetching.remove(reference)
            self.clear(.certificate(reference))
            self.certificates = self.certificates.filter { self.isUsed($0.key) }
        }
    }

    /// Asks until the certificate has come, or nobody needs it.
    private func follow(_ reference: CertificateReference, of gateway: String) async {
        var pause = Duration.milliseconds(200)
        while !self.isStopping {
            do {
                let found = try await self.credentials.certificate(reference.name, ofGateway: gateway)
                let secret = try EncodedResource.certificate(
                    MeshName.certificate(reference), found.chain, found.key, "the certificate \(reference.name)")
                self.certificates[reference] = secret
                self.publish(.secret, secret) { $0.snapshot?.gatewayCertificates.contains(reference) == true }
                return
            } catch {
                self.raiseMissing(reference, of: gateway, error)
                try? await Task.sleep(for: pause)
                pause = min(pause * 2, .seconds(30))
                if !self.isUsed(reference) { return }
            }
        }
    }
}
