import AccessPolicy
import ClusterAPI
import Registry
import Synchronization
import Units

/// Answers the `CopyRequest`s at a server of the primary datacenter.
public final class CopyService: Sendable {
    private struct Reader: Hashable {
        var datacenter: String
        var isPreview: Bool
    }

    private let server: any ServerAPI
    private let hasAccessControl: Bool
    private let surroundings: ClusterSurroundings
    private let mirrors: @Sendable (Registry) -> Bool
    private let stall: @Sendable () -> String?
    private let sources: Mutex<[Reader: (source: CopySource, used: Instant)]> = Mutex([:])

    static let longestWait: Nanoseconds = .seconds(20)

    /// - Parameters:
    ///   - mirrors: true while the shared records of that state come from Consul.
    ///   - stall: says why they don't arrive from there.
    public init(
        _ server: any ServerAPI, hasAccessControl: Bool, surroundings: ClusterSurroundings = .process,
        mirrors: @escaping @Sendable (Registry) -> Bool = { _ in false },
        stall: @escaping @Sendable () -> String? = { nil }
    ) {
        (self.surroundings, self.mirrors, self.stall) = (surroundings, mirrors, stall)
        (self.server, self.hasAccessControl) = (server, hasAccessControl)
    }

    public func answer(_ body: [UInt8], from datacenter: String) async throws(ClusterError) -> [UInt8] {
        let request: CopyRequest = try CopyJSON.value(body)
        guard request.hasAccessControl || !self.hasAccessControl else {
            throw .refused(
                .denied, "the primary has access control, so \(datacenter) needs it too: set acl.enabled there")
        }
        let reader = Reader(datacenter: datacenter, isPreview: request.purpose == .preview)
        var (page, watch, index): (CopyPage, [WatchKey], LogIndex) = try await self.page(for: request, of: reader)
        if let revoked = request.revoked, page.isOriginal == true {
            page.keptTokens = try await self.delete(revoked, for: datacenter)
        }
        if request.purpose == .changes, page.point == request.base {
            try await self.server.waitForChange(of: watch, after: index, timeout: Self.longestWait)
            (page, watch, index) = try await self.page(for: request, of: reader)
        }
        return try CopyJSON.bytes(page)
    }

    /// A restore may have taken the token that had replaced the first management token. So the last one stays.
    /// - Returns: the number of tokens that stay.
    private func delete(_ accessors: [String], for datacenter: String) async throws(ClusterError) -> Int {
        let store: DocumentStore = .init(self.server, by: DatacenterStatus.nodeName(of: datacenter))
        let state: Registry = try await self.server.view(.default, timeout: .seconds(10)).registry
        var managers: Set<String> = state.managementTokens
        var kept: Int = 0
        for accessor in accessors where accessor != ReservedID.anonymous {
            guard state.document(AccessToken.kind, namedExactly: accessor).value?.isShared == true else { continue }
            if managers == [accessor] {
                kept += 1
                continue
            }
            managers.remove(accessor)
            _ = try await store.delete(AccessToken.kind, accessor)
        }
        return kept
    }

    private func page(
        for request: CopyRequest, of reader: Reader
    ) async throws(ClusterError) -> (CopyPage, [WatchKey], LogIndex) {
        var state: Registry = try await self.server.view(.default, timeout: .seconds(10)).registry
        if state.lineage.value == nil, state.primaryDatacenter == nil {
            // Another server may be faster.
            _ = try await DocumentStore(self.server).put(
                Lineage(id: self.surroundings.random(.max - 1)).document, ifModifiedAt: 0)
            state = try await self.server.view(.default, timeout: .seconds(10)).registry
        }
        if let primary = state.primaryDatacenter { throw .refused(.conflict, "the primary is now \(primary)") }
        var source: CopySource = self.sources.withLock { $0[reader]?.source } ?? CopySource()
        var page: CopyPage = try source.page(
            for: request, in: state, self.server.tokenSecrets, id: self.surroundings.random(.max - 1))
        (page.isOriginal, page.stall) = (!self.mirrors(state), self.stall())
        if request.purpose != .point { self.sources.withLock { $0[reader] = (source, self.surroundings.now()) } }
        return (page, state.lineage.watch, state.appliedIndex)
    }

    /// Lets go of the states that nobody has asked about for this long.
    public func forget(unusedFor time: Nanoseconds) {
        let now: Instant = self.surroundings.now()
        self.sources.withLock { $0 = $0.filter { now.since($0.value.used) < time } }
    }
}

extension Registry {
    /// The accessors of the global tokens that have the policy `global-management`, also by a role, and that never expire.
    fileprivate var managementTokens: Set<String> {
        let roles: Set<String> = Set(
            self.documents(AccessRole.kind).value.compactMap(AccessRole.init)
                .filter { $0.grants.policies.contains(ReservedID.globalManagement) }.map(\.id))
        return Set(
            self.documents(AccessToken.kind).value.filter(\.isShared).compactMap(AccessToken.init).filter {
                $0.expirationTime == nil
                    && ($0.grants.policies.contains(ReservedID.globalManagement)
                        || $0.roles.contains(where: roles.contains))
            }.map(\.id))
    }
}
