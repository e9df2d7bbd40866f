import AccessPolicy
import Certificates
import ConsulImport
import ConsulRecords
import FoundationEssentials
import HTTPAPI
import JSON
import MeshPolicy
import NIOCore
import PreparedQueries
import Protocol
import Registry
import Units

/// The writes that Serai's servers have passed on to Consul since a finish was asked for. Any other change in Consul comes
/// from a client that bypasses Serai, and whose writes would be lost after the finish.
struct PassedWrites: Sendable, Codable {
    var keys: Set<[UInt8]> = []
    var trees: Set<[UInt8]> = []
    /// The sessions, tokens and nodes, in lower case. Programs write these all the time, so one must not hide the others.
    var rows: Set<String> = []
    /// The first words of the other paths after `/v1/`, such as `acl`.
    var subjects: Set<String> = []
    /// Nil if they are not all known: there were too many, or a key was too long.
    var values: KeyValues? = .init()

    /// Beyond this, all keys count as written through Serai.
    private static let mostKeys: Int = 20_000

    /// - Parameter answer: nil before Consul has answered.
    mutating func add(_ request: APIRequest, _ answer: PeerHTTPResponse?) {
        let subject: String = .init(
            decoding: request.path.dropFirst(4).prefix { $0 != UInt8(ascii: "/") }, as: UTF8.self)
        if subject == "kv" {
            self.add(key: Array(request.rest), isTree: request.deletesTree)
            if request.method == .put {
                self.values?.notePassed(Array(request.body.readableBytesView), of: Array(request.rest))
            }
        } else if subject == "txn" {
            for operation in (try? request.json())?.elements ?? [] {
                let fields: JSONFields? = try? JSONFields(operation, type: "")
                guard let row = try? fields?.object("KV", type: "") else {
                    self.subjects.formUnion(["catalog", "session"])
                    continue
                }
                let key: [UInt8] = Array(((try? row.string("Key")) ?? "").utf8)
                self.add(key: key, isTree: row["Verb"] == .string("delete-tree"))
                self.values?.notePassed(Self.value(row["Value"]), of: key)
            }
        } else if self.rows.count < Self.mostKeys, let row = Self.row(of: request, subject, answer) {
            self.rows.insert(String(row.asciiLowercased.prefix(4096)))
        } else {
            self.subjects.insert(subject == "connect" ? "config" : subject)
        }
    }

    /// - Parameter found: Consul's response to a read of the key, right before a write to it.
    mutating func add(_ found: JSONValue, of key: [UInt8]) {
        guard let row = found.elements.first?.fields, case .number(let index)? = row["ModifyIndex"] else { return }
        self.values?.noteFound(Self.value(row["Value"]), of: key, modifiedAt: UInt64(index) ?? 0)
    }

    private static func value(_ base64: JSONValue?) -> [UInt8] {
        base64?.text.flatMap { Data(base64Encoded: $0) }.map { Array($0) } ?? []
    }

    /// Nil for a request that is not about one session, token or node. Empty if it has made none.
    private static func row(of request: APIRequest, _ subject: String, _ answer: PeerHTTPResponse?) -> String? {
        if subject == "catalog" { return (try? JSONFields(try request.json(), type: "").string("Node")) ?? "" }
        let isOfToken: Bool = ["token", "login", "logout"].contains { request.path.starts(with: "/v1/acl/\($0)".utf8) }
        guard isOfToken || subject == "session" else { return nil }
        return answer.flatMap { try? JSONValue.parse(Array($0.body)) }?.text(isOfToken ? "AccessorID" : "ID") ?? ""
    }

    private func has(_ row: String) -> Bool { self.rows.contains(row.asciiLowercased) }

    private mutating func add(key: [UInt8], isTree: Bool) {
        if self.values?.count ?? 0 >= Self.mostKeys || key.count > 4096 { self.values = nil }
        if self.keys.count + self.trees.count >= Self.mostKeys || key.count > 4096 { return self.trees = [[]] }
        if isTree { self.trees.insert(key) } else { self.keys.insert(key) }
    }

    mutating func add(_ other: PassedWrites) {
        self.keys.formUnion(other.keys)
        self.trees.formUnion(other.trees)
        self.rows.formUnion(other.rows)
        self.subjects.formUnion(other.subjects)
        if let values = other.values { self.values?.add(values) } else { self.values = nil }
    }

    /// The changes between two states that none of these writes explains.
    /// - Parameter isSecondary: skips the shared records. Consul replicates them from the primary, which keeps them.
    func others(from old: Translation, to new: Translation, isSecondary: Bool) -> [String] {
        var found: [String] = []
        let isPassed = { (key: ByteKey) -> Bool in
            self.keys.contains(key.bytes) || self.trees.contains { key.bytes.starts(with: $0) }
        }
        // The end of a session releases or deletes its keys.
        for entry in new.rows.allKeys {
            let before: KVEntry? = old.rows.kvEntry(entry.key).value
            if before?.modifyIndex == entry.modifyIndex || isPassed(entry.key) { continue }
            if let before, !before.session.isEmpty, entry.session.isEmpty, before.value == entry.value { continue }
            found.append("key \(entry.key)")
        }
        for entry in old.rows.allKeys where entry.session.isEmpty && new.rows.modifyIndex(ofKey: entry.key) == nil {
            if !isPassed(entry.key) { found.append("key \(entry.key)") }
        }
        let since: UInt64 = old.state.index
        found += self.values?.bypassed(from: old.rows, at: since, to: new.rows).map { "key \($0)" } ?? []
        if !self.subjects.contains("session") {
            found += new.sessions.filter { $0.createIndex > since && !self.has($0.id) }.map {
                "session \($0.name) on \($0.node)"
            }
        }
        for kind in Translation.documentKinds.flatMap(\.kinds) where kind != MeshAuthorityState.kind {
            let subject: String = kind.hasPrefix("acl-") ? "acl" : kind == PreparedQuery.kind ? "query" : "config"
            if self.subjects.contains(subject) { continue }
            let isOwn: (Document) -> Bool = { !isSecondary || !$0.isShared }
            let documents: [Document] = new.rows.documents(kind).value.filter(isOwn)
            found += documents.filter { $0.modifyIndex > since && !(kind == AccessToken.kind && self.has($0.name)) }.map
            { "\(kind) \($0.name)" }
            // Consul itself removes a token that has expired, and a query whose session has ended.
            if kind == AccessToken.kind || subject == "query" { continue }
            let former: [Document] = old.rows.documents(kind).value.filter(isOwn)
            found += Set(former.map(\.name)).subtracting(documents.map(\.name)).map {
                "\(kind) \($0)"
            }
        }
        if self.subjects.contains("catalog") { return found }
        let lacksAgent = { (node: ConsulNode) -> Bool in
            node.gossipCheck == nil && node.checks[ConsulNode.key(CatalogPlan.leaseCheck)] == nil
        }
        for (key, node) in old.state.catalog.nodes where lacksAgent(node) && !self.has(node.row.name) {
            if new.state.catalog.nodes[key]?.services.count != node.services.count {
                found.append("node \(node.row.name)")
            }
        }
        for node in new.state.catalog.nodes.values where lacksAgent(node) && !self.has(node.row.name) {
            let indexes: [UInt64] = node.services.values.map(\.modifyIndex) + node.checks.values.map(\.modifyIndex)
            if (indexes + [node.row.modifyIndex]).contains(where: { $0 > since }) {
                found.append("node \(node.row.name)")
            }
        }
        return Array(Set(found))
    }
}
