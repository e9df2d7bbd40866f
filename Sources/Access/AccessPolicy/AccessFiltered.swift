import MeshPolicy
import PreparedQueries
import Registry
import Units

/// The result of a read, which knows the rights that its parts need. Every read passes here, so nothing can be shown
/// without a decision about who may see it.
public protocol AccessFiltered: Sendable {
    /// Removes what the caller may not read.
    /// - Returns: true if something was removed.
    mutating func removeHidden(from caller: Caller) -> Bool
}

/// A row that a caller may see or not. Some rows have parts with rights of their own.
public protocol ProtectedRow: Sendable {
    func isVisible(to caller: Caller) -> Bool
    /// Returns true if something was removed.
    mutating func removeHiddenParts(from caller: Caller) -> Bool
}

extension ProtectedRow {
    public mutating func removeHiddenParts(from caller: Caller) -> Bool { false }
}

/// A result that is not filtered: everybody may see it, or the route has already checked the right.
public struct Shown<Value: Sendable>: AccessFiltered {
    public var value: Value
    public init(_ value: Value) { self.value = value }
    public mutating func removeHidden(from caller: Caller) -> Bool { false }
}

/// A result that was made from visible rows only. Folders, counts and summaries need this: once they are made, no filter can take
/// the hidden rows out of them.
public struct Prefiltered<Value: Sendable>: AccessFiltered {
    public var value: Value
    /// True if rows were left out.
    public var isReduced: Bool

    public init(_ value: Value, isReduced: Bool) { (self.value, self.isReduced) = (value, isReduced) }
    public mutating func removeHidden(from caller: Caller) -> Bool { self.isReduced }
}

extension Array: AccessFiltered where Element: ProtectedRow {
    public mutating func removeHidden(from caller: Caller) -> Bool {
        let count = self.count
        self.removeAll { !$0.isVisible(to: caller) }
        var isReduced = self.count < count
        for position in self.indices where self[position].removeHiddenParts(from: caller) { isReduced = true }
        return isReduced
    }
}

extension Optional: AccessFiltered where Wrapped: ProtectedRow {
    public mutating func removeHidden(from caller: Caller) -> Bool {
        guard let row = self else { return false }
        if row.isVisible(to: caller) { return self?.removeHiddenParts(from: caller) ?? false }
        self = nil
        return true
    }
}

// MARK: - The catalog

extension Node: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.node, self.name)) }
}

extension ServiceInstance: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.service, self.name)) }
}

extension ServiceSummary: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.service, self.name)) }
}

extension CatalogInstance: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool {
        self.node.isVisible(to: caller) && self.service.isVisible(to: caller)
    }
}

extension NodeServices: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { self.node.isVisible(to: caller) }
    public mutating func removeHiddenParts(from caller: Caller) -> Bool { self.services.removeHidden(from: caller) }
}

extension ServiceHealth: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool {
        self.node.isVisible(to: caller) && self.service.isVisible(to: caller)
    }
}

extension HealthCheck: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool {
        caller.permits(.read(.node, self.node))
            && (self.serviceName.isEmpty || caller.permits(.read(.service, self.serviceName)))
    }
}

extension NodeCoordinate: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.node, self.node)) }
}

extension Caller {
    /// The node by whose distance a list may be sorted: this one, or "" for none. An order would show where a hidden node is.
    public func origin(near node: String) -> String { node.isEmpty || self.permits(.read(.node, node)) ? node : "" }
}

// MARK: - Access control

extension StoredAccessPolicy: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.acl)) }
}

extension AccessRole: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.acl)) }
}

extension BindingRule: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.acl)) }
}

extension JournalRow: ProtectedRow {
    /// A caller who may read an object may also read its history.
    public func isVisible(to caller: Caller) -> Bool {
        // The row stands for all further changes of its kind in one second.
        let isRest = self.name.isEmpty
        switch self.kind {
        case .key:
            // A row for many keys counts all that were deleted below its name.
            return caller.permits(
                .init(.read, .key, isRest || self.count > 1 ? .beneath(self.name) : .named(self.name)))
        case .node: return caller.permits(isRest ? .init(.read, .node, .all) : .read(.node, self.node))
        case .service, .check:
            if isRest { return caller.seesCatalog }
            return caller.permits(.read(.node, self.node))
                && (self.service.isEmpty || caller.permits(.read(.service, self.service)))
        case .intention:
            if isRest { return caller.permits(.init(.read, .intention, .all)) }
            let source = String(decoding: self.name.bytes, as: UTF8.self)
            return caller.permits(.read(.intention, source)) || caller.permits(.read(.intention, self.service))
        case .config:
            if isRest { return caller.permits(.read(.operator)) && caller.permits(.init(.read, .service, .all)) }
            // The name is `kind/name`.
            let kind = String(decoding: self.name.bytes.prefix { $0 != UInt8(ascii: "/") }, as: UTF8.self)
            return caller.permits(ConfigEntry.Kind(rawValue: kind)?.needToRead(self.service) ?? .read(.operator))
        case .query:
            return caller.permits(self.text.isEmpty ? .write(.acl) : .read(.query, self.text))
        case .token, .policy, .role: return caller.permits(.read(.acl))
        case .admission, .authority, .restore: return caller.permits(.read(.operator))
        }
    }
}

// MARK: - Keys and sessions

extension KVEntry: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { self.key.isVisible(to: caller) }
}

/// A key of the KV store.
extension ByteKey: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.init(.read, .key, .named(self))) }
}

extension Session: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.session, self.node)) }
}

// MARK: - The mesh and prepared queries

extension PreparedQuery: ProtectedRow {
    /// Lists show a query without a name only to callers who may write access rules.
    public func isVisible(to caller: Caller) -> Bool { caller.permits(self.need(.read) ?? .write(.acl)) }

    /// Nil for a query without a name: whoever knows its id may use and change it. A template without a name matches
    /// every name, so it needs the right for the empty prefix.
    public func need(_ action: AccessAction) -> AccessQuestion? {
        self.name.isEmpty && !self.isTemplate ? nil : .init(action, .query, .named(ByteKey(self.name)))
    }
}

extension Registry {
    /// The instances of a query that the caller may see. Whether some are hidden does not depend on the query's conditions.
    public func instances(
        for query: PreparedQuery.Service, connect: Bool = false, seenBy caller: Caller
    ) -> Prefiltered<[ServiceHealth]> {
        var found = self.instances(for: query, connect: connect)
        if caller.seesCatalog { return Prefiltered(found, isReduced: false) }
        var all = (connect || query.connect ? self.meshEndpoints(of: query.name) : self.health(ofService: query.name))
            .value
        // Proxies have names of their own.
        guard caller.permits(.read(.service, query.name)) else { return Prefiltered([], isReduced: !all.isEmpty) }
        _ = found.removeHidden(from: caller)
        return Prefiltered(found, isReduced: all.removeHidden(from: caller))
    }
}

extension Intention: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool {
        self.peer == nil && caller.permits(.read(.intention, self.source))
            || caller.permits(.read(.intention, self.destination))
    }
}

extension GatewayService: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.service, self.service)) }
}

extension ConfigEntry: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool {
        self.kind.needToRead(self.name).map { caller.permits($0) } ?? true
    }
}

extension ConfigEntry.Kind {
    /// Nil for kinds that everybody may read.
    public func needToRead(_ name: String) -> AccessQuestion? {
        switch self {
        case .mesh, .proxyDefaults: nil
        case .serviceDefaults, .serviceRouter, .serviceSplitter, .serviceResolver, .ingressGateway,
            .terminatingGateway, .apiGateway:
            .read(.service, name)
        case .serviceIntentions: .read(.intention, name)
        case .exportedServices, .jwtProvider, .httpRoute, .tcpRoute, .inlineCertificate, .fileSystemCertificate:
            .read(.mesh)
        }
    }

    public func needToWrite(_ name: String) -> AccessQuestion {
        switch self {
        case .serviceDefaults, .serviceRouter, .serviceSplitter, .serviceResolver: .write(.service, name)
        case .serviceIntentions: .write(.intention, name)
        case .mesh, .proxyDefaults, .ingressGateway, .terminatingGateway, .apiGateway, .exportedServices, .jwtProvider,
            .httpRoute, .tcpRoute, .inlineCertificate, .fileSystemCertificate:
            .write(.mesh)
        }
    }
}
