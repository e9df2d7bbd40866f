import APIAnswers
import APIClient
import JSON
import Logging
import Units

/// Keeps the path to one upstream up to date. It follows the chain of the service and the instances of its targets.
actor UpstreamFollower {
    private struct Followed {
        var instances: UpstreamInstances
        var task: Task<Void, Never>
    }

    private let upstream: ProxyDefinition.Upstream
    private let path: UpstreamPath
    private let api: any AgentAPI
    private let logger: Logger
    /// Nil until the proxy has its certificate.
    private let ownDatacenter: @Sendable () -> String?
    /// In the order in which they are used. They replace those of `path` as soon as their instances are known.
    private var wanted: [UpstreamTarget] = []
    private var followed: [UpstreamTarget: Followed] = [:]
    /// The target that new connections go to, or did before no target had an instance.
    private var current: UpstreamTarget?
    private var isFailedOver = false
    private var hasSaidThatZonesNeedEnvoy: Bool = false
    private var hasSaidWhatNeedsEnvoy = false
    private var hasExternalTarget: Bool = false

    init(
        _ upstream: ProxyDefinition.Upstream, _ path: UpstreamPath, api: any AgentAPI, logger: Logger,
        ownDatacenter: @escaping @Sendable () -> String?
    ) {
        self.ownDatacenter = ownDatacenter
        self.upstream = upstream
        self.path = path
        self.api = api
        self.logger = logger
    }

    /// Runs until the task is cancelled.
    func run() async {
        if self.upstream.port.isEmpty {
            await self.followChain()
        } else {
            // A named port is part of no chain.
            self.followServiceAlone()
            while !Task.isCancelled { try? await Task.sleep(for: .seconds(3600)) }
        }
        for one in self.followed.values { one.task.cancel() }
        for one in self.followed.values { await one.task.value }
    }

    private func followChain() async {
        // With routes, the chain may not depend on the resolver of the service itself, which counts here. Its changes are
        // then noticed after this time.
        let follower = BlockingQuery(api: self.api, path: self.chainPath, query: self.chainQuery, wait: 60)
        await follower.run(AgentChain.Reply.self) { reply in
            await self.apply(reply.Chain)
        } failed: { error, count in
            await self.chainFailed(error, count)
        }
    }

    private var chainPath: String { "/v1/discovery-chain/\(PercentEncoding.of(self.upstream.service))" }

    private var chainQuery: [(String, String?)] {
        [("stale", "")] + (self.upstream.datacenter.isEmpty ? [] : [("compile-dc", self.upstream.datacenter)])
    }

    // MARK: - The chain

    private func apply(_ chain: AgentChain) async {
        if !self.hasSaidThatZonesNeedEnvoy, chain.prefersNearby {
            self.hasSaidThatZonesNeedEnvoy = true
            self.logger.warning(
                "this proxy ignores PrioritizeByLocality, because it needs Envoy",
                metadata: ["service": "\(self.upstream.service)"])
        }
        let isExternal: Bool = chain.Targets.pairs.contains { $0.value.External == true }
        if isExternal, !self.hasExternalTarget {
            self.logger.warning(
                "this proxy can't call a service by its ExternalSNI, because that needs Envoy",
                metadata: ["service": "\(self.upstream.service)"])
        }
        self.hasExternalTarget = isExternal
        if let targets = chain.connectionTargets(in: self.upstream.datacenter) { return self.follow(targets) }
        if !self.hasSaidWhatNeedsEnvoy {
            self.hasSaidWhatNeedsEnvoy = true
            self.logger.warning(
                "this proxy ignores the routes and splits of a service, because they need Envoy",
                metadata: ["service": "\(self.upstream.service)"])
        }
        await self.followWithoutRoutes()
    }

    /// Asks for the chain that connections have. Tries again until the agent answers.
    private func followWithoutRoutes() async {
        let body = Array(#"{"OverrideProtocol":"tcp"}"#.utf8)
        var failures = 0
        while !Task.isCancelled {
            do {
                let reply = try await self.api.ask(
                    AgentChain.Reply.self, self.chainPath, query: self.chainQuery, body: body)
                guard let targets = reply.value.Chain.connectionTargets(in: self.upstream.datacenter) else { break }
                return self.follow(targets)
            } catch {
                if Task.isCancelled { return }
                failures += 1
                self.chainFailed(error, failures)
                try? await Task.sleep(for: .seconds(1))
            }
        }
        self.followServiceAlone()
    }

    private func chainFailed(_ error: any Error, _ count: Int) {
        let refusal = (error as? APIClientError)?.refusal
        self.logger.complain(that: "chain of \(self.upstream.service)", failed: error, count)
        // The config entries may contradict each other. Without an earlier chain, the service itself is the best guess.
        if let refusal, !refusal.isTemporary, count >= 3, self.wanted.isEmpty { self.followServiceAlone() }
    }

    private func followServiceAlone() {
        self.follow([
            UpstreamTarget(
                service: self.upstream.service, port: self.upstream.port, datacenter: self.upstream.datacenter)
        ])
    }

    // MARK: - The targets

    private func follow(_ targets: [UpstreamTarget]) {
        self.wanted = targets
        for target in targets where self.followed[target] == nil {
            let instances = UpstreamInstances(takesOnlyPassing: target.takesOnlyPassing)
            self.followed[target] = Followed(
                instances: instances, task: Task { await self.followInstances(of: target, instances) })
        }
        self.settle()
    }

    private nonisolated func followInstances(of target: UpstreamTarget, _ instances: UpstreamInstances) async {
        if let peer = target.peer {
            self.logger.warning(
                "this proxy can't call the service of a peer, because that needs Envoy",
                metadata: ["service": "\(target.service)", "peer": "\(peer)"])
            instances.update([])
            return await self.settle()
        }
        var query: [(String, String?)] = [("stale", "")]
        // A terminating gateway selects the instances of a subset itself.
        if !target.filter.isEmpty {
            query.append(("filter", #"(\#(target.filter)) or Service.Kind == "terminating-gateway""#))
        }
        while !target.datacenter.isEmpty, self.ownDatacenter() == nil {
            do { try await Task.sleep(for: .milliseconds(100)) } catch { return }
        }
        let datacenter: String = target.datacenter.asciiLowercased
        let isFar: Bool = !datacenter.isEmpty && datacenter != self.ownDatacenter()
        var timer: Task<Void, any Error>?
        if isFar {
            query.append(("dc", datacenter))
            // A silent datacenter must not hold up the other targets.
            timer = Task {
                try await Task.sleep(for: .seconds(1))
                instances.stopWaiting()
                await self.settle()
            }
        }
        defer { timer?.cancel() }
        let path = "/v1/health/connect/\(PercentEncoding.of(target.service))"
        let logger = self.logger
        let follower = BlockingQuery(api: self.api, path: path, query: query)
        let show: @Sendable ([AgentInstance]) async -> Void = { found in
            instances.update(found.compactMap { (isFar ? $0.atWANAddress : $0).reaching(port: target.port) })
            await self.settle()
        }
        let neighbors = NeighborInstances(api: self.api, show: show)
        await follower.run([AgentInstance].self) { found in
            if isFar { await show(found) } else { await neighbors.update(found) }
        } failed: { error, count in
            if (error as? APIClientError)?.refusal?.cause == .noPath {
                if count == 1 || !instances.isEmpty {
                    logger.warning(
                        "there is no link to the datacenter of an upstream",
                        metadata: ["service": "\(target.service)", "remote": "\(datacenter)"])
                }
                instances.update([])
                return await self.settle()
            }
            logger.complain(
                that: "instances of \(target.service)\(isFar ? " in \(datacenter)" : "")", failed: error, count)
            // The agent can't find this target, for example because of its filter. The others must not wait for it.
            if count >= 3, let refusal = (error as? APIClientError)?.refusal, !refusal.isTemporary, !instances.isKnown {
                instances.update([])
                await self.settle()
            }
        }
        await neighbors.stop()
    }

    /// Uses the wanted targets if the instances of all are known. Until then, the previous ones stay in use.
    private func settle() {
        let legs = self.wanted.compactMap { target in
            self.followed[target].map { UpstreamPath.Leg(target: target, instances: $0.instances) }
        }
        guard !legs.isEmpty, legs.allSatisfy(\.instances.isKnown) else { return }
        self.path.update(legs)
        for (target, one) in self.followed where !self.wanted.contains(target) {
            one.task.cancel()
            self.followed[target] = nil
        }
        self.note(legs.first { !$0.instances.isEmpty }?.target)
    }

    /// Logs when failover begins and ends.
    private func note(_ target: UpstreamTarget?) {
        guard let target, target != self.current else { return }
        self.current = target
        let wasFailedOver = self.isFailedOver
        self.isFailedOver = target != self.wanted.first
        if self.isFailedOver {
            self.logger.warning(
                "a service has no healthy instance: new connections go to its failover",
                metadata: [
                    "service": "\(self.upstream.service)", "failover": "\(target.service)",
                    "filter": "\(target.filter)", "remote": "\(target.datacenter)",
                ])
        } else if wasFailedOver {
            self.logger.info(
                "failover has ended: the service is healthy again", metadata: ["service": "\(self.upstream.service)"])
        }
    }
}
