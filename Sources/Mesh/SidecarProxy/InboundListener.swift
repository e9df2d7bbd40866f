import Logging
import MeshPolicy
import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS
import Synchronization
import Units

/// Accepts connections from the mesh, identifies the calling service, checks whether it is allowed, and forwards the
/// data to this proxy's service.
struct InboundListener: Sendable {
    let state: ProxyState
    let application: ProxyDefinition.Address
    /// See `ProxyDefinition.ports`.
    var ports: [String: ProxyDefinition.Address] = [:]

    func open(_ address: ProxyDefinition.Address, on group: any EventLoopGroup) async throws -> any Channel {
        try await ServerBootstrap.relaying(on: group).childChannelInitializer { self.prepare($0) }.bind(to: address)
    }

    private func prepare(_ channel: any Channel) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            guard let credentials = self.state.credentials, self.state.inbound.add(channel) else {
                throw ChannelError.ioOnClosedChannel
            }
            let greeting = ProxyState.greeting(on: channel)
            let application = NIOLoopBoundBox<ProxyDefinition.Address?>(self.application, eventLoop: channel.eventLoop)
            greeting.futureResult.whenSuccess {
                guard let application = application.value else { return channel.close(promise: nil) }
                self.connect(channel, to: application)
            }
            if !self.ports.isEmpty || self.state.refusing.withLock({ !$0.isEmpty }) {
                let reader = SNIHandler { result in
                    if !self.ports.isEmpty, case .hostname(let name) = result,
                        let port = PortName.port(in: name, of: credentials.identity)
                    {
                        application.value = self.ports[port]
                    }
                    return self.awaitService(at: application.value, for: channel)
                }
                try channel.pipeline.syncOperations.addHandler(ByteToMessageHandler(reader))
            }
            let tls = NIOSSLServerHandler._makeSSLServerHandler(context: credentials.server) { certificate, channel in
                self.admit(certificate, channel, in: credentials.identity.trustDomain)
            }
            try channel.pipeline.syncOperations.addHandlers(tls, RelayEnd(greeting: greeting))
        }
    }

    /// Fails the TLS handshake when the caller is not allowed, so that no data reaches the service.
    private func admit(
        _ certificate: NIOSSLCertificate, _ channel: any Channel, in trustDomain: String
    ) -> EventLoopFuture<Void> {
        do {
            let source = try PeerName.service(of: certificate, in: trustDomain).service
            guard self.state.inbound.admit(channel, from: source) else {
                throw PeerName.Refused(description: "no intention allows connections from \(source)")
            }
            return channel.eventLoop.makeSucceededVoidFuture()
        } catch {
            self.state.logger.debug(
                "a connection was refused",
                metadata: ["from": "\(channel.remoteAddress.map { "\($0)" } ?? "-")", "reason": "\(error)"])
            return channel.eventLoop.makeFailedFuture(error)
        }
    }

    /// A caller tries another instance only if the handshake fails. So none begins while the service refuses connections.
    private func awaitService(at address: ProxyDefinition.Address?, for channel: any Channel) -> EventLoopFuture<Void> {
        guard let address, self.state.refusing.withLock({ $0.contains(address) }) else {
            return channel.eventLoop.makeSucceededVoidFuture()
        }
        return self.dial(address, for: channel).map { $0.close(promise: nil) }
    }

    private func connect(_ channel: any Channel, to address: ProxyDefinition.Address) {
        self.dial(address, for: channel).whenSuccess { ProxyState.join(channel, $0) }
    }

    /// Closes the caller's channel if it fails.
    private func dial(_ address: ProxyDefinition.Address, for channel: any Channel) -> EventLoopFuture<any Channel> {
        ClientBootstrap.relaying(on: channel.eventLoop).channelInitializer { application in
            application.eventLoop.makeCompletedFuture {
                try application.pipeline.syncOperations.addHandler(RelayEnd())
            }
        }.connect(to: address).flatMapThrowing { (application: any Channel) -> any Channel in
            if application.localAddress != application.remoteAddress { return application }
            // Nothing listens there, and Linux has connected the socket to itself.
            application.close(promise: nil)
            throw ChannelError.eof
        }.always { result in
            guard case .failure(let error) = result else {
                return self.state.refusing.withLock { _ = $0.remove(address) }
            }
            self.state.refusing.withLock { _ = $0.insert(address) }
            self.state.logger.debug(
                "could not connect to the service", metadata: ["address": "\(address)", "reason": "\(error)"])
            channel.close(promise: nil)
        }
    }
}
