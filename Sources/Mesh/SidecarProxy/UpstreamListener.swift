import CallRecord
import Logging
import MeshPolicy
import NIOCore
import NIOPosix
import NIOSSL
import Threads
import Units

/// Accepts connections from this machine for another service, and forwards them with mutual TLS to the proxy of a
/// healthy instance.
struct UpstreamListener: Sendable {
    let state: ProxyState
    let upstream: ProxyDefinition.Upstream
    let path: UpstreamPath

    func open(on group: any EventLoopGroup) async throws -> any Channel {
        try await ServerBootstrap.relaying(on: group).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                guard self.state.outbound.add(channel), self.state.outbound.admit(channel, from: "") else {
                    throw ChannelError.ioOnClosedChannel
                }
                try channel.pipeline.syncOperations.addHandler(RelayEnd())
                // Wait, because the channel is registered only after this closure.
                channel.eventLoop.execute { self.connect(channel, to: self.path.candidates()[...]) }
            }
        }.bind(to: self.upstream.listen)
    }

    /// Tries the instances in order until one accepts the connection.
    /// - Parameter failure: why the last instance did not.
    private func connect(
        _ channel: any Channel, to candidates: ArraySlice<UpstreamPath.Candidate>,
        after failure: (target: UpstreamTarget, text: String)? = nil
    ) {
        guard let candidate = candidates.first, let credentials = self.state.credentials else {
            if self.path.warnings.isDue() {
                self.state.logger.warning(
                    "could not connect to any healthy instance",
                    metadata: ["service": "\(self.upstream.service)", "reason": "\(failure?.text ?? "there is none")"])
            }
            self.count(channel, to: failure?.target, failure: failure == nil ? .noInstance : .unreachable)
            return channel.close(promise: nil)
        }
        // As in Envoy, this includes the TLS handshake.
        let limit = TimeAmount.nanoseconds(Int64(clamping: candidate.target.connectTimeout.rawValue))
        ClientBootstrap.relaying(on: channel.eventLoop).connectTimeout(limit).channelInitializer { instance in
            instance.eventLoop.makeCompletedFuture {
                try instance.pipeline.syncOperations.addHandlers(
                    self.tls(credentials, to: candidate.target),
                    RelayEnd(greeting: ProxyState.greeting(on: instance, within: limit)))
            }
        }.connect(to: candidate.address).whenComplete { result in
            switch result {
            case .failure(let error): self.goOn(channel, candidates, error)
            case .success(let instance): self.greet(channel, instance, candidates)
            }
        }
    }

    private func greet(
        _ channel: any Channel, _ instance: any Channel, _ candidates: ArraySlice<UpstreamPath.Candidate>
    ) {
        guard let greeted = (try? instance.pipeline.syncOperations.handler(type: RelayEnd.self))?.greeted else {
            return self.goOn(channel, candidates, ChannelError.eof)
        }
        greeted.whenComplete { result in
            switch result {
            case .success:
                self.count(channel, to: candidates.first?.target, failure: nil)
                ProxyState.join(channel, instance)
            case .failure(let error):
                instance.close(promise: nil)
                self.goOn(channel, candidates, error)
            }
        }
    }

    private func goOn(
        _ channel: any Channel, _ candidates: ArraySlice<UpstreamPath.Candidate>, _ error: any Error
    ) {
        let address = candidates.first.map { "\($0.address)" } ?? "-"
        self.state.logger.debug(
            "could not connect to an instance",
            metadata: ["service": "\(self.upstream.service)", "address": "\(address)", "reason": "\(error)"])
        self.connect(
            channel, to: candidates.dropFirst(), after: candidates.first.map { ($0.target, "\(address): \(error)") })
    }

    /// - Parameter target: nil if there was none to try.
    private func count(_ channel: any Channel, to target: UpstreamTarget?, failure: CallCounts.Counter?) {
        let datacenter: String = (target?.datacenter ?? self.upstream.datacenter).asciiLowercased
        self.state.calls.called(
            target?.service ?? self.upstream.service,
            at: datacenter == self.state.credentials?.identity.datacenter ? "" : datacenter,
            channel, failure: failure)
    }

    /// Accepts only the service of the target. Another service may have taken over the instance's address.
    private func tls(_ credentials: ProxyCredentials, to target: UpstreamTarget) throws -> NIOSSLClientHandler {
        let own = credentials.identity
        let wanted = target.service.asciiLowercased
        let datacenter: String = target.datacenter.isEmpty ? own.datacenter : target.datacenter.asciiLowercased
        let prefix = target.port.isEmpty ? "" : PortName.prefix(target.port)
        let name =
            target.serverName?.asciiLowercased
            ?? "\(prefix)\(wanted).default.\(datacenter).internal.\(own.trustDomain)"
        return try NIOSSLClientHandler._makeSSLClientHandler(
            // Without the name, a connection to a named port would reach the default port.
            context: credentials.client, serverHostname: Self.isHostname(name) || !prefix.isEmpty ? name : nil
        ) { certificate, channel in
            do {
                let found = try PeerName.service(of: certificate, in: own.trustDomain)
                guard found.service.asciiLowercased == wanted else {
                    throw PeerName.Refused(description: "its certificate is for \(found.service), not for \(wanted)")
                }
                guard target.datacenter.isEmpty || found.datacenter == datacenter else {
                    throw PeerName.Refused(
                        description: "its certificate is of \(found.datacenter), not of \(datacenter)")
                }
                return channel.eventLoop.makeSucceededVoidFuture()
            } catch {
                return channel.eventLoop.makeFailedFuture(error)
            }
        }
    }

    /// Terminating gateways route connections by this name. Services can have names that TLS does not permit here.
    private static func isHostname(_ name: String) -> Bool {
        name.utf8.count <= 253
            && name.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { label in
                (1...63).contains(label.utf8.count)
                    && label.utf8.allSatisfy {
                        $0 == 0x2D || $0 == 0x5F || (0x30...0x39).contains($0) || (0x61...0x7A).contains($0)
                    }
            }
    }
}
