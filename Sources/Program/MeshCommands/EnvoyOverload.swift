import APIClient
import Files
import FoundationEssentials

// The limits for a gateway, as Envoy's guide "Configuring Envoy as an edge proxy" recommends them.

extension EnvoyJSON {
    /// The maximum number of simultaneous connections from clients.
    private static let connectionsMax = 50_000

    /// When Envoy's memory is nearly used up, it first frees what it can and then refuses requests. Otherwise the
    /// system would kill it.
    static func overloadManager(memory: UInt64) -> Fields {
        let heap = "envoy.resource_monitors.fixed_heap"
        let connections = "envoy.resource_monitors.global_downstream_max_connections"
        func monitor(_ name: String, _ type: String, _ fields: Fields) -> Fields {
            ["name": name, "typed_config": self.typed("envoy.extensions.resource_monitors.\(type)", fields)]
        }
        func action(_ name: String, at share: Double) -> Fields {
            let trigger: Fields = ["name": heap, "threshold": ["value": share]]
            return ["name": "envoy.overload_actions.\(name)", "triggers": [trigger]]
        }
        return [
            "refresh_interval": "0.25s",
            "resource_monitors": [
                monitor(heap, "fixed_heap.v3.FixedHeapConfig", ["max_heap_size_bytes": memory]),
                monitor(
                    connections, "downstream_connections.v3.DownstreamConnectionsConfig",
                    ["max_active_downstream_connections": self.connectionsMax]),
            ],
            "actions": [action("shrink_heap", at: 0.95), action("stop_accepting_requests", at: 0.98)],
        ]
    }
}

enum EnvoyMemory {
    /// Three quarters of the memory of this machine, or of the container that this process runs in.
    static var forGateway: UInt64 {
        var most = ProcessInfo.processInfo.physicalMemory
        if let text = OpenFile.text(of: "/sys/fs/cgroup/memory.max"),
            let limit = UInt64(text.trimmed)
        {
            most = min(most, limit)
        }
        return most / 4 * 3
    }
}
