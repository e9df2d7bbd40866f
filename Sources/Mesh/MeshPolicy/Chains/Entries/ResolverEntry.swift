import HCL
import Units

/// A `service-resolver`.
struct ResolverEntry: Sendable {
    struct Subset: Sendable {
        var filter = ""
        var takesOnlyPassing = false
    }

    /// Where traffic goes instead. Empty fields change nothing.
    struct TargetOverride: Sendable {
        var service = ""
        var subset = ""
        var datacenter = ""
        var peer: String?
    }

    var subsets: [String: Subset] = [:]
    var defaultSubset = ""
    var redirect: TargetOverride?
    /// By subset; `*` is for all others.
    var failover: [String: [TargetOverride]] = [:]
    /// Nil for the default.
    var connectTimeout: Nanoseconds?
    /// Nil means the default, and zero means no timeout.
    var requestTimeout: Nanoseconds?
    var loadBalancer: (value: LoadBalancer, definition: Definition)?
    /// Empty if the `proxy-defaults` decide.
    var localityMode: String = ""

    /// A service without an entry has this one.
    init() {}

    init(_ fields: EntryFields) {
        for (name, subset) in fields.entries("Subsets") {
            self.subsets[name] = Subset(filter: subset.text("Filter"), takesOnlyPassing: subset.flag("OnlyPassing"))
        }
        self.defaultSubset = fields.text("DefaultSubset")
        if fields.has("Redirect") { self.redirect = TargetOverride(fields.object("Redirect")) }
        for (name, section) in fields.entries("Failover") { self.failover[name] = Self.overrides(section) }
        self.connectTimeout = fields.duration("ConnectTimeout")
        self.requestTimeout = fields.duration("RequestTimeout")
        self.localityMode = fields.object("PrioritizeByLocality").text("Mode")
        if let definition = fields.value["LoadBalancer"] {
            let shown = definition.withDurationsAsNumbers(.object(ConfigEntry.Kind.loadBalancerFields))
            self.loadBalancer = (LoadBalancer(EntryFields(definition)), Definition(shown))
        }
    }

    var isDefault: Bool {
        self.subsets.isEmpty && self.defaultSubset.isEmpty && self.redirect == nil && self.failover.isEmpty
            && self.connectTimeout == nil && self.requestTimeout == nil && self.loadBalancer == nil
            && self.localityMode.isEmpty
    }

    private static func overrides(_ section: EntryFields) -> [TargetOverride] {
        let datacenters = section.texts("Datacenters")
        if !datacenters.isEmpty {
            return datacenters.map { datacenter in
                var change = TargetOverride(section)
                change.datacenter = datacenter
                return change
            }
        }
        let targets = section.list("Targets")
        return targets.isEmpty ? [TargetOverride(section)] : targets.map { TargetOverride($0) }
    }
}

extension ResolverEntry.TargetOverride {
    fileprivate init(_ fields: EntryFields) {
        self.init(
            service: fields.text("Service"), subset: fields.text("ServiceSubset"),
            datacenter: fields.text("Datacenter"), peer: fields.peer)
    }
}
