import AccessPolicy
import ClusterAPI
import DNSCodec
import PreparedQueries
import Registry
import Units

/// Something from another datacenter that an answer must wait for.
indirect enum FarNeed: Sendable {
    case rows(ViewTopic, datacenter: String)
    /// Of the prepared query with this name.
    case failover(String, PreparedQuery.Service, Caller)
    /// No view has the rows, so that datacenter makes the whole response.
    case response(datacenter: String)
}

/// The results of the needs of one question.
struct FarFindings: Sendable {
    var rows: [(topic: ViewTopic, view: ReadView)] = []
    var failovers: [String: QueryFailover] = [:]
    /// The datacenter that has forwarded the question.
    var origin: String?
}

extension ResponderWork {
    /// True if the rows are from another datacenter than the client, and its node wants their WAN addresses.
    var translates: Bool {
        self.settings.translatesAddresses && self.place?.name != self.asker.far?.origin && self.peer == nil
    }

    /// The peer whose rows answer.
    var peer: String? { self.place.flatMap { Place.peer(of: $0.name) } }

    mutating func conclude(lacking need: FarNeed?) { (self.code, self.need) = (.serverFailure, need) }

    /// Goes on with the rows and the rights of another datacenter or a peer, or concludes that they are lacking.
    /// - Returns: the target to answer.
    mutating func enter(_ datacenter: String, for target: DNSTarget) -> DNSTarget {
        let (topic, caller): (ViewTopic?, Caller) = (target.topic?.at(datacenter), self.asker.caller.at(datacenter))
        var view: ReadView? = self.asker.far?.rows.first { $0.topic == topic }?.view
        if view == nil, let topic, let server = self.asker.server, let oldest = self.asker.oldest,
            server.offersView(of: topic, to: caller)
        {
            if let ready = server.readyView(of: topic)?.view, ready.lastContact <= oldest { view = ready }
        }
        if let view {
            self.place = (datacenter, self.asker.caller)
            (self.registry, self.asker.caller) = (view.registry, caller)
            return target
        }
        guard let server = self.asker.server else { return .unknown }
        if target == .emptyNonTerminal, datacenter == DNSTarget.peerLabel, !server.peerNames.isEmpty { return target }
        do throws(ClusterError) {
            _ = try server.catalog(of: datacenter)
        } catch {
            if !error.isNoPath { self.conclude(lacking: nil) }
            return .unknown
        }
        switch target {
        case .node, .service, .connect: self.conclude(lacking: target.topic.map { .rows($0, datacenter: datacenter) })
        case .query, .ingress: self.conclude(lacking: self.depth == 0 ? .response(datacenter: datacenter) : nil)
        case .emptyNonTerminal: return target
        case .apex, .address, .virtual, .unknown: break
        }
        return .unknown
    }
}
