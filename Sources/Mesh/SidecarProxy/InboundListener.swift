import Logging
import MeshPolicy
import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS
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
            let reader = SNIHandler { result in
                var application: ProxyDefinition.Address? = self.application
                if !self.ports.isEmpty, case .hostname(let name) = result,
                    let port = PortName.port(in: name, of: credentials.identity)
                {
                    application = self.ports[port]
                }
                let ready: EventLoopFuture<Void> = self.connect(channel, to: application, after: greeting.futureResult)
                ready.whenFailure { _ in channel.close(promise: nil) }
                return ready
            }
            let tls = NIOSSLServerHandler._makeSSLServerHandler(context: credentials.server) { certificate, channel in
                self.admit(certificate, channel, to: credentials.identity)
            }
            // A TLS record has at most 16 KiB.
            let hello = ByteToMessageHandler(reader, maximumBufferSize: 64 * 1024)
            try channel.pipeline.syncOperations.addHandlers(hello, tls, RelayEnd(greeting: greeting))
        }
    }

    /// Fails the TLS handshake when the caller is not allowed, so that no data reaches the service.
    private func admit(
        _ certificate: NIOSSLCertificate, _ channel: any Channel, to own: ServiceIdentity
    ) -> EventLoopFuture<Void> {
        do {
            let caller: ServiceIdentity = try PeerName.service(of: certificate, in: own.trustDomain)
            let (source, place): (String, String) = (
                caller.service, caller.datacenter == own.datacenter ? "" : caller.datacenter
            )
            let isAdmitted: Bool = self.state.inbound.admit(channel, from: source)
            self.state.calls.wasCalled(by: source, at: place, channel, isAdmitted: isAdmitted)
            guard isAdmitted else {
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

    /// A caller tries another instance only if the handshake fails. So that begins when the service has accepted a connection.
    /// No byte passes in either direction before the caller is admitted.
    /// - Parameter address: nil for a port that the service does not have.
    private func connect(
        _ channel: any Channel, to address: ProxyDefinition.Address?, after greeting: EventLoopFuture<Void>
    ) -> EventLoopFuture<Void> {
        guard let address else { return channel.eventLoop.makeFailedFuture(ChannelError.eof) }
        return ClientBootstrap.relaying(on: channel.eventLoop).channelInitializer { application in
            application.eventLoop.makeCompletedFuture {
                try application.pipeline.syncOperations.addHandler(RelayEnd())
            }
        }.connect(to: address).flatMapThrowing { (application: any Channel) in
            greeting.whenFailure { _ in application.close(promise: nil) }
            // Nothing listens there, and Linux has connected the socket to itself.
            if application.localAddress == application.remoteAddress { throw ChannelError.eof }
            guard channel.isActive else { throw ChannelError.ioOnClosedChannel }
            let end: RelayEnd = try application.pipeline.syncOperations.handler(type: RelayEnd.self)
            greeting.assumeIsolated().whenSuccess {
                guard (try? end.join(channel)) == nil else { return }
                channel.close(promise: nil)
                application.close(promise: nil)
            }
        }.flatMapErrorThrowing { error in
            self.state.logger.debug(
                "could not connect to the service", metadata: ["address": "\(address)", "reason": "\(error)"])
            throw error
        }
    }
}
