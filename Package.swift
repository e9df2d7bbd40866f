// swift-tools-version: 6.2
import PackageDescription

// Each module is a target with a folder of its own, in the folder of its topic. Its tests have the same path in Tests.
// It imports only modules that stand above it in the list.
// SERAI_MODULES=Raft,Registry makes the build short: it keeps these modules, their tests, and what both import.

struct Module {
    /// The topic and the name, such as `State/Raft`.
    var path: String
    var imports: [String] = []
    var products: [Target.Dependency] = []
    var tested = true
    var testImports: [String] = []
    var testProducts: [Target.Dependency] = []
    /// Its tests run through millions of steps of their own, and are worth optimizing.
    var testsCompute = false
    /// No check at run time that two accesses to a property don't overlap. It would take a fifth of the simulator's time, which
    /// has one thread. Generated messages need none either, because their objects are never shared while they change.
    var skipsAccessChecks = false
    /// False for a module that waits for others more than it computes. A release build then takes a quarter of the time.
    var optimized = true
    var kind: Kind = .library

    var name: String { self.path.split(separator: "/").suffix(1).joined() }
    var folder: String {
        ["Benchmarks/", "Tests/"].contains(where: self.path.hasPrefix) ? self.path : "Sources/\(self.path)"
    }

    enum Kind {
        case library, executable, c
        /// A library of the system, with the Debian package that has its headers.
        case system(package: String)
    }
}

func product(_ name: String, _ package: String) -> Target.Dependency { .product(name: name, package: package) }

let nioCore = product("NIOCore", "swift-nio")
let nioPosix = product("NIOPosix", "swift-nio")
let nioHTTP1 = product("NIOHTTP1", "swift-nio")
let nioTLS = product("NIOTLS", "swift-nio")
let nioSSL = product("NIOSSL", "swift-nio-ssl")
let nioHTTP2 = product("NIOHTTP2", "swift-nio-http2")
let hpack = product("NIOHPACK", "swift-nio-http2")
let logging = product("Logging", "swift-log")
let protobuf = product("SwiftProtobuf", "swift-protobuf")
let arguments = product("ArgumentParser", "swift-argument-parser")
let histogram = product("Histogram", "hdrhistogram-swift")
let swiftSystem = product("SystemPackage", "swift-system")
let asn1 = product("SwiftASN1", "swift-asn1")
let deque = product("DequeModule", "swift-collections")
/// Only other libraries import these. SwiftPM warns about a pinned package that no target names.
let indirect = [product("Atomics", "swift-atomics"), product("RealModule", "swift-numerics")]

let modules: [Module] = [
    // pure: no I/O, no clock, no random number
    Module(path: "Base/Units"),
    Module(path: "Base/JSON", imports: ["Units"]),
    Module(path: "State/APIModel", imports: ["Units", "JSON"]),
    Module(path: "Base/PersistentMap", imports: ["Units"], testsCompute: true),
    Module(path: "Base/TextFiles"),
    Module(path: "Base/MessagePack"),
    Module(path: "Migration/ConsulRecords", imports: ["JSON", "MessagePack"], tested: false),
    Module(path: "Base/Pattern"),
    Module(path: "Base/Filter", imports: ["Pattern"]),
    Module(path: "Base/HCL", imports: ["JSON", "TextFiles"]),
    Module(path: "Base/Protocol", imports: ["Units"], products: [protobuf], tested: false, skipsAccessChecks: true),
    Module(path: "Cluster/Succession", imports: ["Units", "Protocol"]),
    Module(path: "Mesh/EnvoyProtocol", products: [protobuf], tested: false, optimized: false),
    Module(path: "Network/DNSCodec", imports: ["Units"]),
    Module(path: "State/Raft", imports: ["Units"], products: [deque], testsCompute: true),
    Module(
        path: "State/Registry", imports: ["Units", "JSON", "APIModel", "PersistentMap", "Protocol"],
        products: [protobuf]),
    Module(path: "State/CatalogFilters", imports: ["Units", "JSON", "APIModel", "Filter", "Registry"], tested: false),
    Module(
        path: "Mesh/MeshPolicy",
        imports: ["Units", "JSON", "APIModel", "Pattern", "Filter", "HCL", "Registry", "CatalogFilters"],
        testImports: ["Protocol"]),
    Module(
        path: "State/PreparedQueries", imports: ["Units", "Pattern", "Registry", "MeshPolicy"],
        testImports: ["Protocol"]),
    Module(
        path: "Access/AccessPolicy",
        imports: ["Units", "JSON", "Filter", "HCL", "Protocol", "Registry", "PreparedQueries", "MeshPolicy"]),
    Module(
        path: "Operations/Undo",
        imports: ["Units", "JSON", "Registry", "MeshPolicy", "PreparedQueries", "AccessPolicy"]),
    Module(
        path: "State/Replica", imports: ["Units", "PersistentMap", "Protocol", "Raft", "Registry"],
        products: [deque, protobuf], testsCompute: true),
    Module(path: "Mesh/CallRecord", imports: ["Units", "AccessPolicy"]),
    Module(
        path: "Operations/Diagnosis",
        imports: [
            "CallRecord", "Units", "JSON", "APIModel", "Filter", "Registry", "CatalogFilters", "MeshPolicy",
            "AccessPolicy",
        ],
        testImports: ["Protocol", "HCL"], optimized: false),
    Module(path: "Mesh/GatewayGuards", imports: ["MeshPolicy"], tested: false),
    Module(path: "Mesh/MeshAddresses", tested: false),
    Module(path: "Kubernetes/KubeMapping", imports: ["JSON", "MeshAddresses", "Units"], optimized: false),
    Module(
        path: "Kubernetes/KubeResources", imports: ["HCL", "JSON", "KubeMapping", "MeshPolicy", "Units"],
        optimized: false),
    Module(path: "Cluster/Dialing", imports: ["Units"]),
    // I/O
    Module(path: "System/Files", imports: ["Units"], products: [swiftSystem]),
    Module(path: "System/Processes", imports: ["Units", "Files"], optimized: false),
    Module(path: "System/Threads", imports: ["Units"], products: [nioCore], testProducts: [nioPosix]),
    Module(path: "System/Allocator", tested: false, kind: .c),
    Module(path: "System/CDescriptors", tested: false, kind: .c),
    Module(path: "Testing/CFaultVFS", tested: false, kind: .c),
    Module(path: "System/CZlib", tested: false, kind: .system(package: "zlib1g-dev")),
    Module(path: "System/Gzip", imports: ["CZlib"], products: [nioCore, nioPosix], tested: false),
    Module(path: "System/CSQLite", tested: false, kind: .system(package: "libsqlite3-dev")),
    Module(path: "System/COpenSSL", tested: false, kind: .system(package: "libssl-dev")),
    Module(path: "System/Cryptography", imports: ["COpenSSL", "Units"], products: [asn1]),
    Module(
        path: "State/Storage",
        imports: ["CSQLite", "Cryptography", "Units", "JSON", "Protocol", "Raft", "Registry", "Files"],
        testImports: ["FaultDisk"], testsCompute: true),
    Module(path: "Testing/FaultDisk", imports: ["Storage", "CFaultVFS"], tested: false),
    Module(
        path: "Cluster/Certificates", imports: ["Cryptography", "Units", "JSON", "TextFiles", "Protocol", "Files"],
        testImports: ["Processes"]),
    Module(
        path: "Network/Sockets", imports: ["Units", "TextFiles", "Certificates", "Files", "Threads"],
        products: [nioCore, nioPosix, nioSSL, nioTLS]),
    Module(
        path: "Cluster/Transport",
        imports: ["Units", "Protocol", "Raft", "Threads", "Certificates", "Sockets", "Succession"],
        products: [nioCore, nioPosix, nioSSL, nioTLS, logging]),
    Module(
        path: "Network/WebClient", imports: ["Units", "Sockets", "Threads"],
        products: [nioCore, nioPosix, nioSSL, nioTLS, nioHTTP1, nioHTTP2, hpack]),
    Module(
        path: "Network/APIClient", imports: ["Units", "WebClient", "Files", "Threads"],
        products: [nioCore, nioPosix, nioSSL],
        optimized: false),
    Module(
        path: "Network/GRPC", imports: ["Units", "Threads", "Sockets"],
        products: [nioCore, nioPosix, nioHTTP2, hpack, nioSSL, nioTLS, logging]),
    Module(
        path: "Program/HealthChecks",
        imports: ["Units", "Protocol", "Processes", "Sockets", "WebClient", "GRPC", "Threads", "Gzip"],
        products: [nioCore, nioPosix, nioSSL, nioHTTP2, nioTLS, protobuf, logging],
        testImports: ["Cryptography"], testProducts: [nioHTTP1]),
    Module(
        path: "Access/IdentityProviders",
        imports: [
            "Cryptography", "Units", "JSON", "AccessPolicy", "Certificates", "WebClient", "Gzip", "Sockets", "Files",
            "Threads",
        ],
        products: [nioCore, nioPosix, nioSSL, logging],
        testImports: ["Processes"]),
    Module(
        path: "Network/AWS",
        imports: ["Units", "TextFiles", "JSON", "Cryptography", "WebClient", "Files", "Sockets", "Threads"],
        products: [nioCore, nioPosix, nioSSL], optimized: false),
    Module(
        path: "Cluster/ServerDiscovery",
        imports: ["Units", "TextFiles", "JSON", "Processes", "Threads", "Transport", "WebClient", "AWS"],
        products: [nioCore, logging], optimized: false),
    Module(
        path: "Migration/ConsulGossip", imports: ["Units", "MessagePack", "Cryptography"],
        products: [nioCore, nioPosix, logging],
        optimized: false),
    Module(
        path: "Network/WebServer", imports: ["Threads"], products: [nioCore, nioPosix, nioHTTP1, nioSSL, logging],
        testImports: ["WebClient"], optimized: false),
    Module(
        path: "Kubernetes/KubeClient",
        imports: ["APIClient", "Files", "JSON", "KubeMapping", "Sockets", "Units", "WebClient", "Threads"],
        products: [nioCore, nioPosix, nioSSL, logging], testImports: ["Cryptography"], optimized: false),
    // interface
    Module(
        path: "Cluster/ClusterAPI",
        imports: [
            "Cryptography", "Units", "Protocol", "Registry", "MeshPolicy", "PreparedQueries", "AccessPolicy",
            "Certificates",
        ]),
    // features
    Module(
        path: "Operations/Fairness", imports: ["Units", "AccessPolicy", "Threads", "ClusterAPI"],
        products: [nioCore, deque],
        testProducts: [nioPosix]),
    Module(
        path: "Access/Audit", imports: ["Cryptography", "Units", "JSON", "Threads", "ClusterAPI", "Files"],
        products: [logging]),
    Module(
        path: "Cluster/Admission", imports: ["Units", "JSON", "Protocol", "Registry", "Certificates", "ClusterAPI"],
        products: [logging], optimized: false),
    Module(
        path: "Operations/Journal",
        imports: [
            "Units", "Registry", "PreparedQueries", "MeshPolicy", "AccessPolicy", "Threads", "Storage", "Certificates",
            "ClusterAPI", "Admission", "Undo",
        ],
        products: [logging], testImports: ["Protocol", "Raft"]),
    Module(
        path: "Access/Authentication",
        imports: [
            "Cryptography", "Units", "PersistentMap", "Protocol", "Registry", "PreparedQueries", "AccessPolicy",
            "ClusterAPI",
        ]),
    Module(
        path: "Mesh/MeshCA",
        imports: [
            "Units", "JSON", "Protocol", "Registry", "MeshPolicy", "AccessPolicy", "Threads", "Certificates",
            "ClusterAPI",
        ],
        products: [logging]),
    Module(
        path: "Mesh/VaultCA",
        imports: [
            "Units", "JSON", "TextFiles", "Registry", "Cryptography", "Certificates", "WebClient",
            "ClusterAPI", "MeshCA", "Sockets",
        ],
        products: [nioCore, nioPosix, nioSSL, logging], optimized: false),
    Module(
        path: "Cluster/RaftRecovery",
        imports: [
            "Cryptography", "Units", "Protocol", "Raft", "Registry", "Replica", "Storage", "Certificates", "Transport",
            "Files",
        ], products: [protobuf],
        testImports: ["FaultDisk", "Succession"], optimized: false),
    Module(
        path: "Cluster/KeyRotation",
        imports: [
            "Units", "JSON", "Protocol", "Registry", "MeshPolicy", "PreparedQueries", "AccessPolicy", "Certificates",
            "ClusterAPI", "Authentication",
        ],
        products: [logging], optimized: false),
    Module(
        path: "Cluster/Views",
        imports: ["Units", "Protocol", "Registry", "Certificates", "AccessPolicy", "ClusterAPI"],
        products: [logging], testImports: ["AgentLink"]),
    Module(path: "Cluster/Leases", imports: ["Units", "Registry"]),
    Module(
        path: "Cluster/NodeParts",
        imports: ["Units", "Protocol", "Raft", "Registry", "Threads", "Storage", "Transport", "ClusterAPI", "Sockets"],
        products: [nioCore, logging, deque], testProducts: [nioPosix]),
    Module(
        path: "Cluster/Replication",
        imports: [
            "JSON", "Units", "Protocol", "Registry", "AccessPolicy", "Certificates", "ClusterAPI", "Authentication",
        ],
        products: [logging], testImports: ["MeshPolicy"]),
    Module(
        path: "Cluster/AgentLink",
        imports: [
            "Units", "Protocol", "Raft", "Registry", "Diagnosis", "Storage", "Certificates", "Transport", "ClusterAPI",
            "RaftRecovery", "Views", "NodeParts", "Threads", "Sockets", "Succession",
        ], products: [nioCore, logging], testProducts: [nioPosix]),
    Module(
        path: "Cluster/Federation",
        imports: [
            "JSON", "Units", "Protocol", "Registry", "Cryptography", "Certificates", "Transport", "ClusterAPI", "Audit",
            "NodeParts", "Threads", "Views", "AgentLink", "Replication", "PreparedQueries", "MeshPolicy",
            "Files", "Dialing", "Succession",
        ], products: [logging, protobuf]),
    Module(
        path: "Cluster/Peering",
        imports: [
            "Units", "JSON", "Protocol", "Registry", "MeshPolicy", "Files", "Cryptography", "Certificates",
            "Transport", "ClusterAPI", "Audit", "NodeParts", "Federation", "MeshCA", "Dialing", "Threads", "Succession",
        ], products: [nioCore, nioSSL, logging], testProducts: [nioPosix]),
    Module(
        path: "Cluster/Server",
        imports: [
            "Units", "Protocol", "Raft", "Registry", "AccessPolicy", "Replica", "Diagnosis", "Files", "Threads",
            "Cryptography", "Storage", "Certificates", "Transport", "ClusterAPI", "Audit", "Admission", "Journal",
            "Authentication", "RaftRecovery", "KeyRotation", "Views", "Leases", "NodeParts", "MeshPolicy", "Fairness",
            "Undo", "Sockets",
        ], products: [nioCore, nioPosix, logging, protobuf]),
    Module(
        path: "Program/LocalAgent",
        imports: [
            "Units", "JSON", "APIModel", "PersistentMap", "Protocol", "Registry",
            "HealthChecks", "AccessPolicy", "Diagnosis", "Threads", "ClusterAPI",
        ],
        products: [logging, protobuf],
        testImports: ["Compatibility", "Certificates"], testProducts: [nioCore, nioPosix]),
    Module(
        path: "Operations/Doctor",
        imports: [
            "Units", "Protocol", "Registry", "AccessPolicy", "Diagnosis", "Threads", "Certificates", "Transport",
            "Storage", "ClusterAPI", "Authentication", "MeshCA", "LocalAgent", "Files", "MeshPolicy", "CallRecord",
        ],
        products: [nioPosix], tested: false, optimized: false),
    Module(
        path: "Mesh/EnvoyMessages", imports: ["Units", "EnvoyProtocol", "MeshPolicy"], products: [protobuf],
        tested: false),
    Module(
        path: "Mesh/Revocation",
        imports: ["Cryptography", "Units", "JSON", "EnvoyProtocol", "EnvoyMessages", "MeshPolicy"],
        products: [protobuf], tested: false),
    Module(path: "Mesh/EnvoyMetrics", imports: ["Units", "MeshPolicy", "CallRecord"]),
    Module(
        path: "Mesh/Calls",
        imports: [
            "Units", "Protocol", "Registry", "MeshPolicy", "CallRecord", "Certificates", "ClusterAPI", "LocalAgent",
        ],
        products: [logging]),
    Module(
        path: "Mesh/Xds",
        imports: [
            "Cryptography", "Units", "JSON", "APIModel", "Pattern", "Filter", "Protocol", "EnvoyProtocol", "Registry",
            "CatalogFilters", "MeshPolicy", "AccessPolicy", "Certificates", "GRPC", "ClusterAPI", "MeshCA",
            "LocalAgent", "Files", "Transport", "MeshAddresses", "Threads", "Sockets", "EnvoyMetrics",
            "EnvoyMessages", "Revocation", "CallRecord", "Calls", "GatewayGuards",
        ],
        products: [protobuf, nioCore, nioPosix, nioSSL, logging],
        testImports: ["HCL"]),
    Module(
        path: "Operations/Statsd", imports: ["Units", "ClusterAPI", "LocalAgent", "Files"],
        products: [nioCore, nioPosix, logging],
        optimized: false),
    Module(
        path: "Cluster/AutoConfig",
        imports: [
            "Units", "Filter", "Protocol", "Registry", "AccessPolicy", "Certificates", "Transport", "IdentityProviders",
            "ClusterAPI", "Audit", "Admission", "Authentication", "Threads",
        ],
        products: [logging], optimized: false),
    Module(
        path: "Operations/SnapshotArchive", imports: ["Units", "Gzip", "Cryptography", "ClusterAPI"],
        products: [nioCore], testImports: ["Processes"], optimized: false),
    Module(
        path: "Operations/Backups",
        imports: [
            "Units", "JSON", "Protocol", "Registry", "Threads", "Cryptography", "Storage", "AWS", "ClusterAPI",
            "SnapshotArchive", "Diagnosis", "Files",
        ],
        products: [nioCore, logging], testImports: ["WebClient"], optimized: false),
    Module(
        path: "Operations/RestorePreview",
        imports: [
            "Units", "JSON", "Registry", "MeshPolicy", "PreparedQueries", "AccessPolicy", "ClusterAPI",
            "Authentication",
        ],
        tested: false, optimized: false),
    Module(
        path: "Migration/ConsulTakeover",
        imports: [
            "Units", "JSON", "APIModel", "Cryptography", "Certificates", "ConsulGossip", "ClusterAPI", "LocalAgent",
            "CDescriptors", "ConsulRecords", "Files", "HCL",
        ], products: [nioCore], optimized: false),
    Module(
        path: "Kubernetes/KubeNode",
        imports: [
            "ClusterAPI", "Files", "JSON", "KubeClient", "KubeMapping", "LocalAgent", "MeshAddresses", "Protocol",
            "Units",
        ],
        products: [nioCore, nioPosix, logging], tested: false, optimized: false),
    // front ends
    Module(path: "FrontEnds/WebUI", tested: false, kind: .c),
    Module(
        path: "FrontEnds/Forwarding", imports: ["Units", "Protocol", "Threads", "Gzip", "ClusterAPI"],
        products: [nioCore], tested: false),
    Module(
        path: "FrontEnds/HTTPAPI",
        imports: [
            "Units", "TextFiles", "JSON", "APIModel", "Filter", "Protocol", "Registry", "CatalogFilters", "MeshPolicy",
            "PreparedQueries", "AccessPolicy", "Threads", "Certificates", "Sockets", "ClusterAPI", "Audit",
            "Authentication", "LocalAgent", "Gzip", "Files", "Pattern", "Fairness", "Forwarding",
        ],
        products: [nioCore, nioPosix, nioHTTP1, nioHTTP2, hpack, nioSSL, nioTLS, logging, protobuf],
        testImports: ["APIFixtures", "AllRoutes", "CZlib", "Cryptography"],
        testProducts: [product("NIOEmbedded", "swift-nio")]),
    Module(
        path: "FrontEnds/APIAnswers",
        imports: [
            "Units", "JSON", "APIModel", "Protocol", "Registry", "MeshPolicy", "Certificates", "ClusterAPI",
            "LocalAgent", "CallRecord",
        ]),
    // The other routes, by topic. The tests of AllRoutes test all of them together.
    Module(
        path: "FrontEnds/ACLRoutes",
        imports: [
            "Units", "TextFiles", "JSON", "Protocol", "Registry", "AccessPolicy", "Cryptography", "WebClient",
            "ClusterAPI", "Authentication", "LocalAgent", "HTTPAPI", "Threads",
        ],
        products: [nioCore, logging], testImports: ["APIFixtures"]),
    Module(
        path: "FrontEnds/AgentRoutes",
        imports: [
            "Units", "JSON", "APIModel", "Pattern", "Filter", "Protocol", "Registry", "MeshPolicy", "AccessPolicy",
            "ClusterAPI", "LocalAgent", "HTTPAPI", "CatalogFilters", "Certificates", "APIAnswers", "Threads",
            "Fairness", "Forwarding", "Sockets",
        ],
        products: [nioCore, nioPosix, logging], testImports: ["APIFixtures"]),
    Module(
        path: "FrontEnds/MeshRoutes",
        imports: [
            "Units", "JSON", "Filter", "HCL", "Protocol", "Registry", "MeshPolicy", "AccessPolicy", "Cryptography",
            "Certificates", "ClusterAPI", "MeshCA", "VaultCA", "LocalAgent", "HTTPAPI", "APIAnswers", "Threads",
            "CallRecord", "Calls", "Revocation",
        ],
        products: [nioCore, nioSSL, logging], testImports: ["APIFixtures"]),
    Module(
        path: "FrontEnds/OperatorRoutes",
        imports: [
            "MeshPolicy", "Filter", "Diagnosis", "Certificates", "Doctor",
            "Units", "JSON", "Protocol", "Registry", "AccessPolicy", "ClusterAPI", "MeshCA", "LocalAgent", "HTTPAPI",
            "Backups", "RestorePreview", "Admission", "APIAnswers", "Forwarding", "Undo",
        ],
        products: [nioCore, nioPosix, logging], testImports: ["APIFixtures"]),
    Module(
        path: "FrontEnds/QueryRoutes",
        imports: [
            "Units", "JSON", "Registry", "PreparedQueries", "AccessPolicy", "ClusterAPI", "Authentication",
            "LocalAgent", "HTTPAPI",
        ], products: [nioCore], testImports: ["APIFixtures", "Protocol"]),
    Module(
        path: "FrontEnds/UndoRoutes",
        imports: [
            "Units", "JSON", "Registry", "MeshPolicy", "PreparedQueries", "AccessPolicy", "ClusterAPI", "Undo",
            "Authentication", "Forwarding", "HTTPAPI", "ACLRoutes", "OperatorRoutes", "QueryRoutes", "RestorePreview",
            "Backups", "Protocol",
        ], products: [nioCore, nioPosix], tested: false, optimized: false),
    Module(
        path: "FrontEnds/UIRoutes",
        imports: [
            "Units", "JSON", "APIModel", "Filter", "Registry", "CatalogFilters", "MeshPolicy", "AccessPolicy",
            "ClusterAPI", "LocalAgent", "WebUI", "HTTPAPI", "MeshRoutes", "Gzip", "Forwarding", "CallRecord",
        ],
        products: [nioCore], testImports: ["APIFixtures"]),
    // It reads Consul's records with the decoders of the routes.
    Module(
        path: "Migration/ConsulImport",
        imports: [
            "Units", "JSON", "MessagePack", "ConsulRecords", "HCL", "Protocol", "Registry", "MeshPolicy",
            "PreparedQueries", "AccessPolicy", "Cryptography", "Certificates", "ClusterAPI", "Authentication",
            "SnapshotArchive", "RestorePreview", "HTTPAPI", "ACLRoutes", "QueryRoutes",
        ], products: [nioCore]),
    Module(
        path: "Migration/Migration",
        imports: [
            "Replication", "Units", "JSON", "Protocol", "Registry", "MeshPolicy", "PreparedQueries", "AccessPolicy",
            "Cryptography",
            "Certificates", "WebClient", "ConsulGossip", "ClusterAPI", "Authentication", "RestorePreview",
            "HTTPAPI", "ConsulRecords", "ConsulImport", "Sockets", "Diagnosis", "MeshCA", "Forwarding", "Threads",
        ], products: [nioCore, nioPosix, nioSSL, logging], testImports: ["MessagePack"], testProducts: [protobuf]),
    Module(
        path: "FrontEnds/AllRoutes",
        imports: [
            "AccessPolicy", "LocalAgent", "HTTPAPI", "ACLRoutes", "AgentRoutes", "MeshRoutes", "OperatorRoutes",
            "QueryRoutes", "UIRoutes", "UndoRoutes", "Doctor", "Migration",
        ],
        testImports: [
            "APIFixtures", "Authentication", "ClusterAPI", "Compatibility", "JSON", "PreparedQueries", "Protocol",
            "Registry", "Units", "Threads", "Fairness", "Certificates", "CallRecord", "Calls", "MeshPolicy",
        ], testProducts: [logging], optimized: false),
    Module(
        path: "FrontEnds/DNSServer",
        imports: [
            "Units", "Protocol", "DNSCodec", "Registry", "PreparedQueries", "MeshPolicy", "AccessPolicy", "Threads",
            "ClusterAPI", "Audit", "Authentication", "Sockets", "APIModel", "Fairness",
        ],
        products: [nioCore, nioPosix, logging], testImports: ["APIModel", "Compatibility", "Certificates"]),
    // A program of its own, beside the agent.
    Module(
        path: "Mesh/SidecarProxy",
        imports: [
            "Units", "JSON", "APIModel", "MeshPolicy", "Threads", "APIClient", "APIAnswers", "Sockets", "Cryptography",
            "CallRecord",
        ],
        products: [nioCore, nioPosix, nioSSL, nioTLS, logging],
        testImports: ["Certificates"]),
    Module(
        path: "Kubernetes/KubeController",
        imports: [
            "APIClient", "Certificates", "Cryptography", "JSON", "KubeClient", "KubeMapping", "KubeResources",
            "MeshPolicy", "Units", "WebServer", "Threads",
        ], products: [nioCore, nioSSL, logging], testImports: ["AccessPolicy", "Filter"], optimized: false),
    // whole
    Module(
        path: "Program/AgentConfig",
        imports: [
            "Units", "TextFiles", "JSON", "APIModel", "Pattern", "HCL", "Registry", "MeshPolicy", "AccessPolicy",
            "Replica",
            "Certificates", "WebClient", "HealthChecks", "ClusterAPI", "Audit", "LocalAgent", "HTTPAPI",
            "DNSServer", "AWS", "Backups", "ServerDiscovery", "VaultCA", "AutoConfig", "ConsulTakeover", "Statsd",
            "Sockets", "Files", "Raft", "Fairness",
        ], products: [nioCore, nioSSL], optimized: false),
    Module(
        path: "Program/Agent",
        imports: [
            "Units", "TextFiles", "JSON", "Pattern", "HCL", "Protocol", "DNSCodec", "Raft", "Registry", "MeshPolicy",
            "AccessPolicy",
            "Replica", "Processes", "Threads", "Storage", "Certificates", "Transport", "WebClient", "APIClient",
            "HealthChecks", "IdentityProviders", "ClusterAPI", "Audit", "Authentication", "MeshCA", "NodeParts",
            "Server", "AgentLink",
            "ServerDiscovery", "Diagnosis", "Doctor", "Backups", "Admission",
            "LocalAgent", "Xds", "SnapshotArchive", "HTTPAPI", "AgentRoutes", "MeshRoutes", "OperatorRoutes",
            "AllRoutes", "DNSServer", "AgentConfig", "VaultCA", "AutoConfig", "ConsulGossip",
            "ConsulTakeover", "ConsulImport", "Migration", "Statsd", "Files", "Sockets", "APIModel", "RestorePreview",
            "Allocator", "Fairness", "Federation", "Peering", "KubeClient", "KubeMapping", "KubeNode", "Forwarding",
            "Undo", "RaftRecovery", "CallRecord", "Calls",
        ],
        products: [nioCore, nioPosix, nioHTTP1, nioSSL, logging],
        testImports: ["APIModel", "Compatibility"], optimized: false),
    Module(
        path: "Program/Terminal",
        imports: ["Units", "TextFiles", "JSON", "HCL", "Processes", "WebClient", "APIClient", "Files"],
        products: [arguments, nioSSL], tested: false, optimized: false),
    Module(
        path: "Program/MeshCommands",
        imports: [
            "Units", "TextFiles", "JSON", "APIModel", "HCL", "MeshPolicy", "Processes", "APIClient", "LocalAgent",
            "SidecarProxy", "KubeResources",
            "AgentConfig", "Terminal", "Files", "APIAnswers", "Sockets", "CallRecord",
        ], products: [arguments, nioCore, nioPosix, logging], optimized: false),
    Module(
        path: "Migration/MigrationCommands",
        imports: [
            "Units", "JSON", "Processes", "Storage", "Certificates", "APIClient", "ConsulGossip", "ClusterAPI",
            "LocalAgent", "RestorePreview", "ConsulTakeover", "ConsulImport", "Migration", "AgentConfig", "Agent",
            "Terminal", "Files", "APIModel", "Sockets", "ConsulRecords",
        ], products: [arguments, nioPosix, logging, nioCore], tested: false, optimized: false),
    Module(
        path: "Kubernetes/KubeSidecar",
        imports: [
            "APIClient", "Files", "GRPC", "JSON", "KubeClient", "KubeMapping", "MeshCommands", "Processes", "Protocol",
            "Units", "WebClient", "WebServer", "Threads",
        ], products: [nioCore, nioPosix, nioSSL, logging, protobuf], optimized: false),
    Module(
        path: "Kubernetes/KubeCommands",
        imports: [
            "APIClient", "Agent", "Files", "JSON", "KubeClient", "KubeController", "KubeMapping", "KubeResources",
            "KubeSidecar",
            "Terminal", "Units",
        ], products: [nioCore, logging, arguments], tested: false, optimized: false),
    Module(
        path: "Program/serai",
        imports: [
            "Units", "TextFiles", "JSON", "Pattern", "HCL", "Protocol", "Raft", "Registry",
            "AccessPolicy", "Diagnosis", "Doctor",
            "Transport", "RaftRecovery",
            "AWS", "Backups", "RestorePreview", "Admission", "Undo",
            "Processes", "Allocator", "Gzip", "Storage", "Certificates", "WebClient", "APIClient", "ClusterAPI",
            "Audit", "NodeParts", "Server", "SnapshotArchive", "AgentConfig", "Agent", "Terminal",
            "MeshCommands", "ConsulImport", "MigrationCommands", "Files", "HTTPAPI", "APIAnswers", "KubeCommands",
        ],
        products: [arguments, nioCore, nioPosix, nioHTTP1, nioSSL, protobuf, logging],
        testImports: ["Compatibility", "HTTPAPI"], optimized: false, kind: .executable),
    // beside
    Module(path: "Testing/Compatibility", optimized: false),
    // Shared by the tests of several modules.
    Module(path: "Testing/TestSupport", imports: ["Units"], tested: false),
    // For the tests of ClusterAPI and of all modules that import it.
    Module(
        path: "Testing/FakeServer", imports: ["Units", "Protocol", "Registry", "Certificates", "ClusterAPI"],
        tested: false,
        optimized: false),
    // For the tests of HTTPAPI and of the routes.
    Module(
        path: "Tests/APIFixtures",
        imports: [
            "ACLRoutes", "APIModel", "AccessPolicy", "AgentRoutes", "AllRoutes", "Audit", "Authentication", "Backups",
            "Certificates", "ClusterAPI", "FakeServer", "HTTPAPI", "Journal", "LocalAgent", "MeshCA", "MeshRoutes",
            "OperatorRoutes", "Protocol", "Registry", "TestSupport", "Units", "VaultCA", "MeshPolicy", "Forwarding",
            "Undo", "Calls",
        ],
        products: [logging, nioCore, nioPosix], tested: false, optimized: false),
    Module(path: "Testing/Linearizability", imports: ["JSON"], testsCompute: true),
    Module(path: "Testing/RaftInvariants", imports: ["Units", "Raft"], tested: false, skipsAccessChecks: true),
    Module(
        path: "Testing/Simulation",
        imports: [
            "Units", "APIModel", "Protocol", "Raft", "Registry", "AccessPolicy", "Replica", "Storage", "FaultDisk",
            "Transport", "ClusterAPI", "Authentication", "Views", "NodeParts", "Server", "AgentLink", "LocalAgent",
            "HTTPAPI", "ACLRoutes",
            "Linearizability", "RaftInvariants", "Leases", "Certificates", "Admission", "RaftRecovery", "Replication",
        ],
        products: [protobuf, nioCore, nioHTTP1, logging], testsCompute: true, skipsAccessChecks: true),
    Module(path: "Testing/DialSimulation", imports: ["Units", "Dialing"], skipsAccessChecks: true),
    Module(path: "Testing/SuccessionSimulation", imports: ["Units", "Protocol", "Succession"]),
    Module(
        path: "Testing/simulate", imports: ["RaftInvariants", "Simulation", "DialSimulation", "SuccessionSimulation"],
        products: [arguments],
        tested: false, kind: .executable),
    Module(
        path: "Testing/judge", imports: ["Linearizability"], products: [arguments], tested: false, kind: .executable),
    Module(
        path: "Benchmarks/rows", imports: ["Units", "Protocol", "Registry"], products: [arguments, protobuf],
        tested: false,
        kind: .executable),
    Module(
        path: "Benchmarks/fleet",
        imports: [
            "Units", "JSON", "APIModel", "Protocol", "Registry", "AccessPolicy", "ClusterAPI", "Authentication",
            "NodeParts", "AgentLink", "LocalAgent",
        ],
        products: [nioPosix, logging, arguments, nioCore], tested: false, optimized: false, kind: .executable),
    Module(
        path: "Benchmarks/load", imports: ["EnvoyProtocol", "WebClient", "GRPC"],
        products: [nioCore, nioPosix, histogram, arguments, protobuf] + indirect, tested: false, kind: .executable),
]

let wanted: Set<String>? = Context.environment["SERAI_MODULES"].map { text in
    var names = Set(text.split(separator: ",").map(String.init)).union(["TestSupport"])
    var open = Array(names)
    while let name = open.popLast() {
        for module in modules where module.name == name {
            for other in module.imports + module.testImports where names.insert(other).inserted { open.append(other) }
        }
    }
    return names.contains("ClusterAPI") ? names.union(["FakeServer"]) : names
}
// Only the named modules get their tests.
let named = Context.environment["SERAI_MODULES"].map { Set($0.split(separator: ",").map(String.init)) }

// CI sets this. A deprecation in a newer compiler must not break a user's build.
let strictness: [SwiftSetting] = Context.environment["SERAI_STRICT"] == "1" ? [.treatAllWarnings(as: .error)] : []

let settings: [SwiftSetting] =
    [.swiftLanguageMode(.v6)] + strictness + [
        // A file sees only the members of modules that it imports itself.
        .enableUpcomingFeature("MemberImportVisibility")
    ]

func settings(of module: Module) -> [SwiftSetting] {
    // `assert` stays off, as in every other module of a release build.
    let unoptimized: SwiftSetting = .unsafeFlags(
        ["-Onone", "-assert-config", "Release"], .when(configuration: .release))
    return settings + (module.skipsAccessChecks ? [.unsafeFlags(["-enforce-exclusivity=unchecked"])] : [])
        + (module.optimized ? [] : [unoptimized])
}

func testSettings(of module: Module) -> [SwiftSetting] {
    // SwiftPM writes an index of each test module, to find tests of XCTest. That needs no index of the system's modules.
    // SwiftPM looks for tests in their index. `.ci/swift` has no other module indexed.
    let index: [String] = Context.environment["SERAI_TEST_INDEX"].map { ["-index-store-path", $0] } ?? []
    return settings + [.unsafeFlags(index + ["-index-ignore-system-modules"] + (module.testsCompute ? [] : ["-Onone"]))]
}

var targets: [Target] = []
for module in modules where wanted?.contains(module.name) ?? true {
    let below = module.imports.map { Target.Dependency(stringLiteral: $0) } + module.products
    let path = module.folder
    switch module.kind {
    case .library:
        let excluded = ["Protocol": ["Schemas", "generate"], "Revocation": ["Wasm", "generate"]][module.name] ?? []
        targets.append(
            .target(
                name: module.name, dependencies: below, path: path, exclude: excluded,
                swiftSettings: settings(of: module)))
    case .executable:
        let excluded = module.name == "rows" ? ["README.md", "instructions"] : []
        targets.append(
            .executableTarget(
                name: module.name, dependencies: below, path: path, exclude: excluded,
                swiftSettings: settings(of: module)))
    case .c:
        let libraries: [String: LinkerSetting] = [
            "CFaultVFS": .linkedLibrary("sqlite3"),
            // Sanitizers bring their own malloc, so use them with debug builds.
            "Allocator": .linkedLibrary("jemalloc_pic", .when(configuration: .release)),
        ]
        targets.append(
            .target(
                name: module.name, path: path, exclude: module.name == "WebUI" ? ["files"] : [],
                linkerSettings: libraries[module.name].map { [$0] }))
    case .system(let package):
        targets.append(.systemLibrary(name: module.name, path: path, providers: [.apt([package])]))
    }
    if module.tested, named?.contains(module.name) ?? true {
        let own = Target.Dependency(stringLiteral: module.name)
        let fakes = (module.imports + [module.name]).contains("ClusterAPI") ? ["FakeServer"] : []
        let more = Set(module.imports + module.testImports + ["TestSupport"] + fakes).sorted()
        targets.append(
            .testTarget(
                name: "\(module.name)Tests",
                dependencies: [own] + more.map { Target.Dependency(stringLiteral: $0) } + module.products
                    + module.testProducts,
                path: "Tests/\(module.path)Tests",
                exclude: ["Raft": ["README.md", "Scenarios"], "Xds": ["Scenarios"]][module.name] ?? [],
                swiftSettings: testSettings(of: module)))
    }
}

// SERAI_FUZZ=1: the fuzzers of Tests/Integration/fuzzers and nothing else. The modules are cut down to what reads bytes from outside, so
// that the build is short, and compiled to tell libFuzzer which code an input reaches.
if Context.environment["SERAI_FUZZ"] != nil {
    let parts: [(module: String, files: [String]?, needs: [Target.Dependency])] = [
        ("Units", nil, []),
        ("JSON", nil, ["Units"]),
        ("APIModel", nil, ["Units", "JSON"]),
        ("Protocol", nil, ["Units", protobuf]),
        ("Raft", nil, ["Units", deque]),
        ("DNSCodec", nil, ["Units"]),
        ("HCL", nil, ["JSON"]),
        ("Pattern", nil, []),
        ("Filter", nil, ["Pattern"]),
        ("Cryptography", nil, ["COpenSSL", "Units", asn1]),
        ("TextFiles", nil, []),
        ("MessagePack", nil, []),
        ("ConsulRecords", nil, ["JSON", "MessagePack"]),
        ("Files", nil, ["Units", swiftSystem]),
        ("Certificates", nil, ["Cryptography", "Units", "TextFiles", "Protocol", "Files"]),
        ("AccessPolicy", ["Login/AuthMethodSettings.swift"], []),
        (
            "IdentityProviders",
            ["SignedToken", "KeySet", "ClaimChecks", "ClaimMapping", "IdentityError"].map { "\($0).swift" },
            ["Cryptography", "Units", "JSON", "AccessPolicy", "Certificates"]
        ),
        (
            "Transport", ["Framing.swift", "RaftWire.swift", "RaftWire+Decoding.swift"],
            ["Units", "Protocol", "Raft", nioCore, protobuf]
        ),
        (
            "LocalAgent",
            ["Definitions+Validation.swift", "MeshRules.swift", "MetadataLimits.swift"].map {
                "Definitions/\($0)"
            },
            ["Units", "JSON", "APIModel", "Protocol"]
        ),
        ("Peering", ["Rows/ExportedService.swift", "Rows/ExportSet.swift"], ["Units", "JSON", "Cryptography"]),
        ("HTTPAPI", ["JSON/JSON+ByteBuffer.swift", "Routes/RequestTarget.swift"], ["Units", "JSON", nioCore]),
    ]
    // Built for debugging, so that packages come fast; ours are optimized all the same.
    let instrumented = settings + [.unsafeFlags(["-O", "-sanitize=fuzzer,address"])]
    targets = parts.map { part in
        .target(
            name: part.module, dependencies: part.needs, path: modules.first { $0.name == part.module }?.folder,
            exclude: part.module == "Protocol" ? ["Schemas", "generate"] : [],
            sources: part.files, swiftSettings: instrumented)
    }
    targets.append(.systemLibrary(name: "COpenSSL", path: "Sources/System/COpenSSL"))
    targets.append(.target(name: "FuzzDriver", path: "Tests/Integration/fuzzers/driver", swiftSettings: settings))
    let fuzzers: [(name: String, needs: [Target.Dependency])] = [
        ("rpc", ["Units", "Protocol", "Raft", "Transport", nioCore, protobuf]),
        ("http", ["Units", "JSON", "HTTPAPI", nioCore]),
        ("definitions", ["Units", "JSON", "APIModel", "LocalAgent"]),
        ("dns", ["Units", "DNSCodec"]),
        ("hcl", ["Units", "TextFiles", "HCL"]),
        ("filter", ["Units", "Filter"]),
        ("consul", ["Units", "JSON", "MessagePack", "ConsulRecords"]),
        ("peering", ["Units", "Peering"]),
        ("der", ["Units", "Cryptography"]),
        ("x509", ["Units", "Cryptography", "Certificates"]),
        ("jwt", ["Units", "Cryptography", "Certificates", "AccessPolicy", "IdentityProviders"]),
        ("keyset", ["Units", "Cryptography", "Certificates", "IdentityProviders"]),
    ]
    for fuzzer in fuzzers {
        targets.append(
            .executableTarget(
                name: "fuzz-\(fuzzer.name)", dependencies: fuzzer.needs + ["FuzzDriver"],
                path: "Tests/Integration/fuzzers/\(fuzzer.name)",
                swiftSettings: instrumented + [.unsafeFlags(["-parse-as-library"])],
                linkerSettings: [.unsafeFlags(["-sanitize=fuzzer,address"])]))
    }
}

let package = Package(
    name: "serai",
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
        .package(url: "https://github.com/apple/swift-asn1", exact: "1.7.4"),
        .package(url: "https://github.com/apple/swift-collections", exact: "1.6.0"),
        .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
        .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-http2", exact: "1.46.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
        // One of its default traits imports Foundation, which brings 34 MB of ICU's data into the program.
        .package(url: "https://github.com/apple/swift-protobuf", exact: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-system", exact: "1.8.1"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", exact: "0.2.0"),
        .package(url: "https://github.com/apple/swift-atomics", exact: "1.3.0"),
        .package(url: "https://github.com/apple/swift-numerics", exact: "1.1.1"),
    ],
    targets: targets
)
