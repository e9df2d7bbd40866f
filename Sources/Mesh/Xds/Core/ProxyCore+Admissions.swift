import Cryptography
import FoundationEssentials
import Protocol
import SwiftProtobuf

/// The tokens with which Envoys have recently got the configuration of one proxy.
///
/// An Envoy goes on serving when its token has ended or its registration is gone, and a deny must still reach it. So such a token
/// still opens a stream. That stream gets only what checks inbound calls: no key, no instance and no upstream.
struct Admission: Sendable, Codable {
    /// The encoded registration.
    var row: Data
    /// By the hash of each token, the number of `ageAdmissions` calls since it last had a stream.
    var tokens: [String: Int] = [:]

    /// A minute. Envoy pauses at most 30 s between its attempts.
    fileprivate static let maxAge: Int = 12
    fileprivate static let maxTokens: Int = 8

    fileprivate var registration: ProxyRegistration? { try? ProxyRegistration(LogService(serializedBytes: self.row)) }

    fileprivate static func hash(_ token: String) -> String {
        Data(SHA256.hash(Array(token.utf8)).bytes).base64EncodedString()
    }
}

extension ProxyCore {
    /// Call this when a stream with this token was opened.
    public mutating func admit(_ token: String, at id: String) -> [ProxyDirective] {
        guard let kind = self.proxies[id]?.registration.kind, kind == .sidecar || kind == .terminatingGateway,
            let row: Data = try? self.registrations[id]?.serializedBytes()
        else { return [] }
        var admission: Admission = self.admissions[id] ?? Admission(row: row)
        let isNew: Bool = admission.tokens.updateValue(0, forKey: Admission.hash(token)) == nil
        if admission.tokens.count > Admission.maxTokens,
            let oldest = admission.tokens.filter({ $0.key != Admission.hash(token) }).max(by: {
                ($0.value, $0.key) < ($1.value, $1.key)
            })
        {
            admission.tokens[oldest.key] = nil
        }
        self.admissions[id] = admission
        return isNew ? [.save] : []
    }

    /// Call this when a registration has changed. No token was accepted for another service.
    mutating func updateAdmission(of id: String) {
        guard let old = self.admissions[id], let row = self.registrations[id] else { return }
        guard let known = old.registration, (try? ProxyRegistration(row))?.hasIdentity(of: known) != false,
            let bytes: Data = try? row.serializedBytes()
        else { return self.admissions[id] = nil }
        self.admissions[id]?.row = bytes
        if bytes != old.row { self.work.isUnsaved = true }
    }

    /// Call this every 5 s.
    /// - Parameter tokens: those of the open streams, by proxy.
    public mutating func ageAdmissions(except tokens: [String: [String]]) -> [ProxyDirective] {
        for (id, admission) in self.admissions {
            var ages: [String: Int] = admission.tokens.mapValues { $0 + 1 }
            for token in tokens[id] ?? [] where ages[Admission.hash(token)] != nil { ages[Admission.hash(token)] = 0 }
            ages = ages.filter { $0.value <= Admission.maxAge }
            self.admissions[id]?.tokens = ages
            if ages.count < admission.tokens.count { self.work.isUnsaved = true }
            guard ages.isEmpty else { continue }
            self.admissions[id] = nil
            if !self.isRegistered(id) { self.forget(id) }
        }
        return self.finish()
    }

    /// Opens a stream for an Envoy that may not have its whole configuration any more. Nil if the token has never had it.
    public mutating func openInbound(_ stream: UInt64, at id: String, token: String) -> [ProxyDirective]? {
        guard !self.isStopping, let admission = self.admissions[id], admission.tokens[Admission.hash(token)] != nil,
            var registration = admission.registration
        else { return nil }
        if self.proxies[id] == nil {
            // Only a valid token can execute a query.
            registration.upstreams.removeAll(where: \.isQuery)
            self.proxies[id] = Proxy(registration: registration, isInboundOnly: true)
            self.updateNeeds(of: id)
            self.work.outdated.insert(id)
        }
        self.proxies[id]?.inboundStreams.append(stream)
        self.work.unsent.insert(id)
        return self.finish()
    }

    /// The services for which a terminating gateway has had filter chains.
    func formerServices(of id: String) -> Set<String> {
        Set((self.gates.all[id] ?? [:]).keys.map { String($0.trimmingPrefix(Entrance.requestsPrefix)) })
    }
}

extension ResourceSet {
    /// The part that checks inbound calls.
    func inbound(of proxy: ProxyRegistration) -> ResourceSet {
        let prefix: String = proxy.kind == .sidecar ? MeshName.publicListener : ""
        var set = ResourceSet()
        set[.listener] = self[.listener].filter { $0.key.hasPrefix(prefix) }
        set[.route] = self[.route].filter { $0.key.hasPrefix(prefix) }
        set[.filter] = self[.filter].filter { !$0.value.needsValidToken }
        set[.cluster] = self[.cluster].filter { $0.key.hasPrefix("local_") }
        set[.secret] = self[.secret].filter { name, _ in
            name == MeshName.roots || name.hasPrefix(MeshName.callersPrefix) || name.hasPrefix(MeshName.peerRootsPrefix)
        }
        return set
    }
}
