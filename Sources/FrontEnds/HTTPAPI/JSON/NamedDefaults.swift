/// Whether a request has `?ns=default` or `?partition=default`. The answer then repeats these names, as Consul Enterprise
/// does. Otherwise Terraform would replace each resource that names them, in every run.
package struct NamedDefaults: Sendable {
    var namespace = false
    var partition = false

    package init() {}

    /// Other names were refused before the handler.
    package init(_ request: APIRequest) {
        if request.query.isEmpty { return }
        self.namespace = !request.query["ns"].isEmpty
        self.partition = !request.query["partition"].isEmpty
    }
}

extension JSONWriter {
    package mutating func defaults(_ named: NamedDefaults) {
        if named.namespace { self.field("Namespace", "default") }
        if named.partition { self.field("Partition", "default") }
    }
}
