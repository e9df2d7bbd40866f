import AccessPolicy
import ClusterAPI
import EnvoyProtocol
import Foundation
import LocalAgent
import Logging
import MeshAddresses
import MeshCA
import MeshPolicy
import Protocol
import Registry
import SwiftProtobuf
import Units
import Xds

/// A `ProxyCore` on the node `s1`, with a catalog beside it. The core learns of the catalog only by the event `view`.
final class Stage {
    struct Failure: Error, CustomStringConvertible { var description: String }

    private var core: ProxyCore = Stage.newCore()
    private var registry = Registry()
    /// The catalogs of other datacenters.
    private var far: [String: Registry] = [
        "dc2": Registry(), "dc3": Registry(), "east.peer": Registry(), "west.peer": Registry(),
    ]
    private var local: [String: LogService] = [:]
    private var generation: UInt64 = 0
    private var saved = CachedViews()
    private let credentials: MemoryCredentials
    /// This caller may read neither `db` nor the node `hidden`.
    private let limited: Caller
    /// The answers to questions about rights, by `stream` and `registration`: services, or one of `unknown` and `ended`.
    private var rights: [String: Set<String>] = [:]
    private var rounds: [(id: String, round: Int, grants: [UInt64: Grant])] = []
    private var proxies: [UInt64: String] = [:]
    private(set) var held: [UInt64: ResourceSet] = [:]
    private var followed: [ProxySource] = []
    private var fetch: (reference: CertificateReference, gateway: String)?
    private var lines: [String] = []

    init() throws {
        self.credentials = try MemoryCredentials()
        let rules = try AccessRules(
            parsing: "service \"db\" { policy = \"deny\" }\nnode \"hidden\" { policy = \"deny\" }")
        self.limited = Caller(
            .token, rights: AccessRights([.init(AccessSource(name: "p"), rules)], defaultPolicy: .allow))
    }

    private static func newCore() -> ProxyCore {
        let identity: LocalIdentity = MemoryCluster(isServer: false).identity
        return ProxyCore(identity: identity, domain: "consul", fallback: .deny, hasIPv6: false, seed: 1)
    }

    /// Returns one line for each directive.
    func perform(_ words: [String]) throws -> [String] {
        self.lines = []
        let rest: [String] = Array(words.dropFirst())
        guard try self.change(words[0], rest) || self.stream(words[0], rest) || self.answer(words[0], rest) else {
            throw Failure(description: "unknown event: \(words)")
        }
        return self.lines.map {
            $0.replacing(".default.dc1.internal.\(trustDomain)", with: "")
                // The hash of a stored certificate differs in each run.
                .replacing(/(inline-certificate\/\w+)\/\w+/) { $0.1 }
        }
    }

    // MARK: - Events

    /// Changes of this machine's registrations, and of the cluster's state.
    private func change(_ event: String, _ words: [String], in datacenter: String? = nil) throws -> Bool {
        var command = LogCommand()
        switch event {
        // `register ID sidecar|transparent|broken|…-gateway SERVICE UPSTREAM…`, `deregister ID`
        case "register", "deregister":
            self.local[words[0]] =
                event == "register" ? Self.row(words[0], words[1], words[2], words.dropFirst(3)) : nil
            self.passRegistrations()
            return true
        // `proxy ID JSON` replaces the `Proxy` block of a registration.
        case "proxy":
            self.local[words[0]]?.proxyJson = Data(words[1].utf8)
            self.passRegistrations()
            return true
        // `tag ID TAG [PORT]` sets or removes a tagged address.
        case "tag":
            self.local[words[0]]?.taggedAddresses[words[1]] = nil
            if words.count > 2, let port = UInt32(words[2]) {
                self.local[words[0]]?.taggedAddresses[words[1], default: .init()].port = port
            }
            self.passRegistrations()
            return true
        // `in DATACENTER EVENT…`
        case "in": return try self.change(words[1], Array(words.dropFirst(2)), in: words[0])
        // `instance plain|sidecar|…-gateway SERVICE NODE ADDRESS [PROXY-JSON]`
        case "instance":
            (command.register.node.name, command.register.node.address) = (words[2], words[3])
            command.register.service = Self.row("\(words[1])-1", words[0], words[1], [])
            if words.count > 4 { command.register.service.proxyJson = Data(words[4].utf8) }
        // `far-instance SERVICE NODE WAN-ADDRESS`
        case "far-instance":
            (command.register.node.name, command.register.node.address) = (words[1], "10.9.9.9")
            command.register.node.taggedAddresses["wan"] = words[2]
            command.register.service = Self.row("\(words[0])-1", "sidecar", words[0], [])
            try self.far["dc2", default: Registry()].carryOut(command)
            return true
        // `peer NAME [bad]` makes a peering, or gives it a new root.
        case "peer":
            let root: String = try words.count > 1 ? "no certificate" : MemoryCredentials().certificate
            let document: Document = bundle(of: words[0], roots: [root]).document
            (command.documentPut.kind, command.documentPut.name) = (Registry.peeringKind, document.name)
            (command.documentPut.alias, command.documentPut.body) = (document.alias, Data(document.body))
        case "remove-node": command.deregister.node = words[0]
        case "entry": command = try LogCommand(writing: words.joined(separator: " "))
        case "delete-entry": (command.documentDelete.kind, command.documentDelete.name) = (words[0], words[1])
        default: return false
        }
        if let datacenter {
            try self.far[datacenter, default: Registry()].carryOut(command)
        } else {
            try self.registry.carryOut(command)
        }
        return true
    }

    private static func row(_ id: String, _ kind: String, _ service: String, _ upstreams: ArraySlice<String>)
        -> LogService
    {
        var row = LogService()
        (row.id, row.name, row.port, row.weightPassing) = (id, service, 21_000, 1)
        if kind.hasSuffix("-gateway") { (row.kind, row.proxyJson) = (kind, Data("{}".utf8)) }
        if kind == "plain" { row.id += "-plain" }
        guard ["sidecar", "transparent", "broken"].contains(kind) else { return row }
        let list: [String] = upstreams.enumerated().map {
            #"{"DestinationName":"\#($1)","LocalBindPort":\#(9000 + $0)}"#
        }
        let mode: String = kind == "transparent" ? kind : "direct"
        let json =
            #"{"DestinationServiceName":"\#(service)","Mode":"\#(mode)","Upstreams":[\#(list.joined(separator: ","))]}"#
        (row.name, row.kind) = ("\(service)-sidecar-proxy", "connect-proxy")
        row.proxyJson = Data((kind == "broken" ? "{" : json).utf8)
        return row
    }

    private func passRegistrations() {
        self.generation += 1
        self.obey(
            self.core.update(LocalState(generation: self.generation, services: Array(self.local.values), checks: [])))
    }

    /// Events of streams and their rights.
    private func stream(_ event: String, _ words: [String]) -> Bool {
        let stream: UInt64 = words.first.flatMap { UInt64($0) } ?? 0
        let caller: Caller = words.last == "limited" ? self.limited : .everybody
        switch event {
        // `open STREAM ID [limited]`
        case "open":
            do {
                let registration: ProxyRegistration = try self.core.registration(of: words[1])
                let grant: Grant? = self.core.grantCheck(for: registration).map(self.run)
                self.obey(try self.core.open(stream, at: words[1], as: registration, caller, grant))
                self.proxies[stream] = words[1]
            } catch {
                self.lines.append("refused: \(error)")
            }
        case "close": self.obey(self.core.close(stream, at: self.proxies[stream] ?? ""))
        // `token STREAM full|limited|revoked`
        case "token":
            let result: Result<Caller, XdsError> =
                words[1] == "revoked" ? .failure(.denied("revoked")) : .success(caller)
            self.obey(self.core.authorized(stream, at: self.proxies[stream] ?? "", result))
        case "rights": self.rights[words[0]] = Set(words.dropFirst())
        // `check ID` asks the questions of a round. `granted` passes on the result of the newest open round.
        case "check":
            let (round, checks) = self.core.grantChecks(of: words[0])
            self.rounds.append((words[0], round, Dictionary(uniqueKeysWithValues: checks.map { ($0, self.run($1)) })))
        case "granted":
            let (id, round, grants) = self.rounds.removeLast()
            self.obey(self.core.granted(grants, round: round, at: id))
        case "tick": self.obey(self.core.reportLongWaits())
        case "status":
            for (id, problems) in self.core.status.sorted(by: { $0.key < $1.key }) {
                self.lines += problems.isEmpty ? ["\(id): no problem"] : problems.map { "\(id): \($0.text)" }
            }
        default: return false
        }
        return true
    }

    private func run(_ check: GrantCheck) -> Grant {
        var check: GrantCheck = check
        while let question = check.question {
            let (token, services, mayRefuse): (String, [String], Bool) =
                switch question {
                case .writable(let services): ("registration", services, false)
                case .stream(let service): ("stream", [service], true)
                case .registration(let service): ("registration", [service], true)
                }
            self.lines.append("ask the token of the \(token): \(services.joined(separator: " "))")
            let rights: Set<String> = self.rights[token] ?? []
            if rights == ["unknown"] {
                check.answer(.failure(.overloaded("no server")))
            } else if mayRefuse, rights.isDisjoint(with: services) {
                check.answer(.failure(.denied(rights == ["ended"] ? "ACL not found" : "Permission denied")))
            } else {
                check.answer(.success(rights.intersection(services)))
            }
        }
        return check.grant
    }

    /// Answers of the sources, and the agent's life.
    private func answer(_ event: String, _ words: [String]) throws -> Bool {
        let keys = TokenProvider.Keys.file("/keys")
        switch event {
        // `view policy|directory|overview|NAME…`. With `no-view`, no server answers.
        case "view", "no-view": for topic in words { self.view(topic, event == "view" ? self.registry : nil) }
        case "far-view", "no-far-view":
            let topic: ViewTopic = .meshService(named: words[0]).at("dc2")
            self.core.note(event == "far-view" ? nil : .noServers, of: topic)
            self.obey(self.core.update(event == "far-view" ? self.far["dc2"] : nil, far: topic))
        // Other datacenters answer, and so does the view of this one's mesh gateways.
        case "far-sync":
            for case .far(let topic) in self.followed {
                let state: Registry = self.far[topic.datacenter ?? ""] ?? self.registry
                self.obey(self.core.update(state, far: topic))
            }
        case "silent", "heard": self.obey(self.core.update(isSilent: event == "silent", of: words[0]))
        case "cut", "mended":
            for case .path(let path) in self.followed where path.serverName.contains(".\(words[0]).") {
                self.obey(self.core.update(isCut: event == "cut", of: path))
            }
        case "resolved": self.obey(self.core.resolved(words[0], to: Array(words.dropFirst())))
        case "unresolved": self.obey(self.core.notResolved(words[0], reason: "no such host"))
        case "peer-view": self.obey(self.core.update(peers: self.registry))
        case "link": self.obey(self.core.link(words))
        case "unlink": self.obey(self.core.unlink(words[0]))
        // Everything that is followed in this datacenter gets an answer.
        case "sync": try self.sync()
        case "roots":
            self.obey(self.core.update(self.credentials.roots(words.isEmpty ? self.credentials.certificate : "")))
        case "leaf": self.obey(self.core.update(try MemoryCredentials().leaf(words[0]), of: words[0]))
        case "no-leaf": self.obey(self.core.leafNotLoaded(of: words[0], .noServers))
        case "keys": self.obey(self.core.keysLoaded(#"{"keys":[{"kid":"\#(words[0])"}]}"#, from: keys))
        case "late-keys": self.obey(self.core.keysAreLate(from: keys))
        case "no-keys": self.obey(self.core.keysNotLoaded(from: keys, Failure(description: "no such file")))
        case "fetched", "not-fetched", "resume":
            guard let (reference, gateway) = self.fetch else { return false }
            let (chain, key) = (self.credentials.certificate, self.credentials.key)
            switch event {
            case "fetched": self.obey(self.core.fetched(reference, gateway: gateway, chain: chain, key: key))
            case "resume": self.obey(self.core.resumeFetching(reference, gateway: gateway))
            default: self.obey(self.core.notFetched(reference, gateway: gateway, ClusterError.noServers))
            }
        case "certificate":
            let fields = [
                "Kind": "inline-certificate", "Name": words[0], "Certificate": self.credentials.certificate,
                "PrivateKey": self.credentials.key,
            ]
            try self.registry.carryOut(
                LogCommand(writing: String(decoding: try JSONEncoder().encode(fields), as: UTF8.self)))
        // `extra [JSON]` sets the addresses of a platform, or awaits them.
        case "extra":
            let table = try words.first.map { try JSONDecoder().decode(AddressTable.self, from: Data($0.utf8)) }
            self.obey(self.core.update(extraAddresses: table))
        case "stop": self.core.stop()
        case "save": self.save()
        case "restart":
            (self.core, self.followed) = (Self.newCore(), [])
            self.core.restore(self.saved)
            self.passRegistrations()
        case "settled": self.core.endSettling()
        default: return false
        }
        return true
    }

    private func view(_ name: String, _ state: Registry?) {
        let topics: [String: ViewTopic] = ["policy": .meshPolicy, "directory": .meshNames, "overview": .services]
        self.core.note(state == nil ? .noServers : nil, of: topics[name] ?? .service(named: name))
        switch name {
        case "policy": self.obey(self.core.update(policy: state))
        case "directory": self.obey(self.core.update(directory: state))
        case "overview": self.obey(self.core.update(overview: state.map { CatalogOverview($0) }))
        default: self.obey(self.core.update(state, instancesOf: name))
        }
    }

    private func sync() throws {
        self.view("policy", self.registry)
        self.obey(self.core.update(self.credentials.roots(self.credentials.certificate)))
        var done: Set<ProxySource> = []
        while let source = self.followed.first(where: { !done.contains($0) }) {
            done.insert(source)
            switch source {
            case .leaf(let service): self.obey(self.core.update(self.credentials.leaf(service), of: service))
            case .catalog, .directory, .overview: self.view(source.text, self.registry)
            case .tokenKeys, .query, .far, .host, .path: break
            }
        }
    }

    private func save() {
        var views = CachedViews()
        views.keep(self.registry, of: .meshPolicy)
        for name in self.core.catalogNames { self.core.keep(self.registry, of: name, in: &views) }
        self.obey(self.core.complete(&views))
        self.core.stored(views)
        self.saved = views
        self.lines.append("saved: \((["policy"] + self.core.catalogNames).joined(separator: " "))")
    }

    // MARK: - Directives

    private func obey(_ directives: [ProxyDirective]) {
        for directive in directives {
            switch directive {
            case .follow(let source, let pause):
                self.followed.append(source)
                self.lines.append("follow \(source.text)" + (pause == .zero ? "" : " after \(pause)"))
            case .unfollow(let source):
                self.followed.removeAll { $0 == source }
                self.lines.append("unfollow \(source.text)")
            case .send(let resources, let streams):
                for stream in streams {
                    let old: ResourceSet = self.held.updateValue(resources, forKey: stream) ?? ResourceSet()
                    self.lines.append("send to \(stream): \(resources.difference(from: old))")
                }
            case .end(let streams, let error): self.lines.append("end \(streams): \(error)")
            case .checkGrants(let id): self.lines.append("check the grants of \(id)")
            case .fetch(let reference, let gateway):
                self.fetch = (reference, gateway)
                self.lines.append("fetch \(reference.name) for \(gateway)")
            case .pauseFetching(let reference, _, let pause):
                self.lines.append("pause fetching \(reference.name) for \(pause)")
            case .nameLeaf(let service, let names): self.lines.append("name the leaf of \(service): \(names)")
            case .save: self.lines.append("save")
            case .log(let level, let text, let details):
                self.lines.append("\(level): \(text)")
                self.lines += details.sorted { $0.key < $1.key }.map { "  \($0)=\($1)" }
            }
        }
    }
}

extension ProxySource {
    fileprivate var text: String {
        switch self {
        case .leaf(let service): "leaf \(service)"
        case .catalog(let name): name
        case .far(let topic): "far \(topic.datacenter ?? "")"
        case .directory: "directory"
        case .overview: "overview"
        case .tokenKeys: "keys"
        case .query(let call): "query \(call.name)"
        case .host(let name): "host \(name)"
        case .path: "path"
        }
    }
}

extension ResourceSet {
    /// The resources that are new (`+`), changed (`~`) or gone (`-`). Endpoints have their addresses, by priority.
    fileprivate func difference(from old: ResourceSet) -> String {
        let parts: [String] = ResourceType.allCases.compactMap { type in
            let names: [String] = Set(self[type].keys).union(old[type].keys).sorted().compactMap { name in
                guard let resource = self[type][name] else { return "-\(name)" }
                if resource.version == old[type][name]?.version { return nil }
                return (old[type][name] == nil ? "+" : "~") + name + (type == .endpoint ? resource.addresses : "")
            }
            return names.isEmpty ? nil : "\(type.name) \(names.joined(separator: " "))"
        }
        return parts.isEmpty ? "the same" : parts.joined(separator: "; ")
    }
}

extension EncodedResource {
    var addresses: String {
        let groups = (try? EnvoyClusterLoadAssignment(serializedBytes: self.message.resource.value))?.endpoints ?? []
        let lists: [String] = groups.map {
            $0.lbEndpoints.map(\.endpoint.address.socketAddress.address).joined(separator: ",")
        }
        return "(\(lists.joined(separator: "|")))"
    }
}
