/// Whether a request has `?ns=default` or `?partition=default`. The answer then repeats these names, as Consul Enterprise
/// does. Otherwise Terraform would replace each resource that names them, in every run.
public struct NamedDefaults: Sendable {
    var namespace = false
    var partition = false

    public init() {}

    /// Other names were refused before the handler.
    public init(_ request: APIRequest) {
        if request.query.isEmpty { return }
        self.namespace = !request.query["ns"].isEmpty
        self.partition = !request.query["partition"].isEmpty
    }
}

extension JSONWriter {
    public mutating func defaults(_ named: NamedDefaults) {
        if named.namespace { self.field("Namespace", "default") }
        if named.partition { self.field("Partition", "default") }
    }
}
