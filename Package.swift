// swift-tools-version: 6.2
import PackageDescription

// The rooms, each a target with a folder of its own; a room imports only rooms that stand above it here.
// SERAI_ROOMS=Raft,Registry narrows the package to some rooms, what they stand on and their tests: a short build.

struct Room {
    var name: String
    var rooms: [String] = []
    var products: [Target.Dependency] = []
    var tested = true
    var testRooms: [String] = []
    var testProducts: [Target.Dependency] = []
    /// Its tests run through millions of steps of their own, and are worth optimizing.
    var testsCompute = false
    /// No check at run time that two accesses to a property don't overlap. It would take a fifth of the simulator's time, which
    /// has one thread. Generated messages need none either, because their objects are never shared while they change.
    var skipsAccessChecks = false
    var optimized = Optimized.together
    var kind: Kind = .library
    enum Kind { case library, executable, c, system }
    enum Optimized {
        /// All files as one: where a function's callers are in other files, and each instruction counts.
        case together
        /// A changed line costs one file's time, and a large room uses both processors.
        case apart
        /// Waits for others more than it computes, and is built in a quarter of the time.
        case no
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
let deque = product("DequeModule", "swift-collections")

let rooms: [Room] = [
    // pure: no I/O, no clock, no random number
    Room(name: "Units"),
    Room(name: "JSON", rooms: ["Units"]),
    Room(name: "APIModel", rooms: ["Units", "JSON"]),
    Room(name: "PersistentMap", rooms: ["Units"], testsCompute: true),
    Room(name: "Pattern"),
    Room(name: "Filter", rooms: ["Pattern"]),
    Room(name: "HCL", rooms: ["JSON"], optimized: .no),
    Room(name: "Protocol", rooms: ["Units"], products: [protobuf], tested: false, skipsAccessChecks: true),
    Room(name: "EnvoyProtocol", products: [protobuf], tested: false, optimized: .no),
    Room(name: "DNSCodec", rooms: ["Units"]),
    Room(name: "Raft", rooms: ["Units"], products: [deque], testsCompute: true),
    Room(name: "Registry", rooms: ["Units", "JSON", "PersistentMap", "Protocol"]),
    Room(name: "CatalogFilters", rooms: ["Units", "JSON", "APIModel", "Filter", "Registry"], tested: false),
    Room(
        name: "MeshPolicy", rooms: ["Units", "JSON", "Pattern", "Filter", "HCL", "Registry", "CatalogFilters"],
        testRooms: ["Protocol"]),
    Room(name: "PreparedQueries", rooms: ["Units", "Pattern", "Registry", "MeshPolicy"], testRooms: ["Protocol"]),
    Room(
        name: "AccessPolicy",
        rooms: ["Units", "Filter", "HCL", "Protocol", "Registry", "PreparedQueries", "MeshPolicy"]),
    Room(
        name: "Replica", rooms: ["Units", "PersistentMap", "Protocol", "Raft", "Registry"],
        products: [deque, protobuf], testsCompute: true),
    // I/O
    Room(name: "Processes", rooms: ["Units"], optimized: .no),
    Room(name: "Threads", rooms: ["Units"], products: [nioCore], testProducts: [nioPosix]),
    Room(name: "Allocator", tested: false, kind: .c),
    Room(name: "CFaultVFS", tested: false, kind: .c),
    Room(name: "CZlib", tested: false, kind: .system),
    Room(name: "Gzip", rooms: ["CZlib"], products: [nioCore], tested: false),
    Room(name: "CSQLite", tested: false, kind: .system),
    Room(name: "COpenSSL", tested: false, kind: .system),
    Room(name: "Cryptography", rooms: ["COpenSSL", "Units"]),
    Room(
        name: "Storage", rooms: ["CSQLite", "Cryptography", "Units", "JSON", "Protocol", "Raft", "Registry"],
        testRooms: ["FaultDisk"], testsCompute: true),
    Room(name: "FaultDisk", rooms: ["Storage", "CFaultVFS"], tested: false),
    Room(
        name: "Certificates", rooms: ["Cryptography", "Units", "Protocol"], testRooms: ["Processes"], optimized: .no),
    Room(
        name: "Transport", rooms: ["Units", "Protocol", "Raft", "Threads", "Certificates"],
        products: [nioCore, nioPosix, nioSSL, nioTLS, logging]),
    Room(name: "ServerNames", rooms: ["Units"], products: [nioCore, nioSSL]),
    Room(name: "WebClient", rooms: ["Units", "ServerNames"], products: [nioCore, nioPosix, nioSSL, nioTLS]),
    Room(name: "APIClient", rooms: ["Units", "WebClient"], products: [nioCore, nioPosix, nioSSL], optimized: .no),
    Room(
        name: "GRPC", rooms: ["Units", "ServerNames"],
        products: [nioCore, nioPosix, nioHTTP2, hpack, nioSSL, nioTLS, logging]),
    Room(
        name: "HealthChecks", rooms: ["Units", "Protocol", "Processes", "ServerNames", "WebClient", "GRPC"],
        products: [nioCore, nioPosix, nioSSL, nioHTTP2, nioTLS, protobuf, logging],
        testRooms: ["Cryptography"], testProducts: [nioHTTP1], optimized: .no),
    Room(
        name: "IdentityProviders",
        rooms: ["Cryptography", "Units", "JSON", "AccessPolicy", "Certificates", "Transport", "WebClient", "Gzip"],
        products: [nioCore, nioPosix, nioSSL, logging],
        testRooms: ["Processes"]),
    // interface
    Room(
        name: "ClusterAPI", rooms: ["Cryptography", "Units", "Protocol", "Registry", "AccessPolicy", "Certificates"]),
    // features
    Room(name: "Audit", rooms: ["Cryptography", "Units", "JSON", "Threads", "ClusterAPI"], products: [logging]),
    Room(
        name: "Journal",
        rooms: [
            "Units", "Registry", "PreparedQueries", "MeshPolicy", "AccessPolicy", "Threads", "Storage", "Certificates",
            "ClusterAPI",
        ],
        products: [logging], testRooms: ["Protocol"]),
    Room(
        name: "Authentication",
        rooms: ["Cryptography", "Units", "Protocol", "Registry", "PreparedQueries", "AccessPolicy", "ClusterAPI"]),
    Room(
        name: "MeshCA", rooms: ["Units", "Protocol", "Registry", "Threads", "Certificates", "ClusterAPI"],
        products: [logging]),
    Room(
        name: "Cluster",
        rooms: [
            "Cryptography", "Units", "Protocol", "Raft", "Registry", "AccessPolicy", "Replica", "Threads", "Storage",
            "Certificates", "Transport", "ClusterAPI", "Journal", "Authentication",
        ],
        products: [nioCore, nioPosix, logging, protobuf]),
    Room(
        name: "LocalAgent",
        rooms: [
            "Units", "JSON", "APIModel", "PersistentMap", "Protocol", "Registry", "Storage", "Certificates",
            "HealthChecks",
            "AccessPolicy",
            "Threads", "ClusterAPI",
        ],
        products: [logging, protobuf],
        testRooms: ["Compatibility"], testProducts: [nioCore, nioPosix]),
    Room(
        name: "Xds",
        rooms: [
            "Cryptography", "Units", "JSON", "APIModel", "Pattern", "Filter", "Protocol", "EnvoyProtocol", "Registry",
            "CatalogFilters",
            "MeshPolicy", "AccessPolicy", "Certificates", "GRPC", "ClusterAPI", "MeshCA", "LocalAgent",
        ],
        products: [protobuf, nioCore, nioPosix, nioSSL, logging],
        testRooms: ["HCL"]),
    Room(
        name: "SnapshotArchive", rooms: ["Units", "Gzip", "Cryptography", "ClusterAPI"],
        products: [nioCore], testRooms: ["Processes"], optimized: .no),
    // faces
    Room(name: "WebUI", tested: false, kind: .c),
    Room(
        name: "HTTPAPI",
        rooms: [
            "Units", "JSON", "APIModel", "Filter", "Protocol", "Registry", "CatalogFilters", "MeshPolicy",
            "PreparedQueries", "AccessPolicy", "Threads", "CZlib", "Certificates", "ClusterAPI", "Audit",
            "Authentication", "LocalAgent",
        ],
        products: [nioCore, nioPosix, nioHTTP1, nioSSL, nioTLS, logging],
        testRooms: [
            "Cryptography", "Journal", "MeshCA", "ACLRoutes", "AgentRoutes", "MeshRoutes", "OperatorRoutes",
            "AllRoutes", "Compatibility",
        ],
        testProducts: [product("NIOEmbedded", "swift-nio")]),
    // The other routes, by topic. The tests of HTTPAPI test all of them together.
    Room(
        name: "ACLRoutes",
        rooms: [
            "Units", "JSON", "Protocol", "Registry", "AccessPolicy", "Cryptography", "WebClient", "ClusterAPI",
            "Authentication", "LocalAgent", "HTTPAPI",
        ],
        products: [nioCore, logging], tested: false, optimized: .no),
    Room(
        name: "AgentRoutes",
        rooms: [
            "Units", "JSON", "APIModel", "Pattern", "Filter", "Protocol", "Registry", "MeshPolicy", "AccessPolicy",
            "ClusterAPI", "LocalAgent", "HTTPAPI",
        ],
        products: [nioCore, nioPosix, logging], tested: false, optimized: .no),
    Room(
        name: "MeshRoutes",
        rooms: [
            "Units", "JSON", "Filter", "HCL", "Protocol", "Registry", "MeshPolicy", "AccessPolicy", "Cryptography",
            "Certificates", "ClusterAPI", "MeshCA", "LocalAgent", "HTTPAPI",
        ],
        products: [nioCore, nioSSL], tested: false, optimized: .no),
    Room(
        name: "OperatorRoutes",
        rooms: [
            "Units", "JSON", "Protocol", "Registry", "AccessPolicy", "ClusterAPI", "MeshCA", "LocalAgent", "HTTPAPI",
        ],
        products: [nioCore], tested: false, optimized: .no),
    // Discovery runs through these all the time.
    Room(
        name: "QueryRoutes",
        rooms: [
            "Units", "JSON", "Registry", "PreparedQueries", "AccessPolicy", "ClusterAPI", "Authentication",
            "LocalAgent", "HTTPAPI",
        ],
        tested: false),
    // These read the whole catalog.
    Room(
        name: "UIRoutes",
        rooms: [
            "Units", "JSON", "APIModel", "Filter", "Registry", "MeshPolicy", "AccessPolicy", "ClusterAPI", "LocalAgent",
            "WebUI", "HTTPAPI", "MeshRoutes",
        ],
        products: [nioCore], tested: false),
    Room(
        name: "AllRoutes",
        rooms: [
            "AccessPolicy", "LocalAgent", "HTTPAPI", "ACLRoutes", "AgentRoutes", "MeshRoutes", "OperatorRoutes",
            "QueryRoutes", "UIRoutes",
        ],
        tested: false, optimized: .no),
    Room(
        name: "DNSServer",
        rooms: [
            "Units", "Protocol", "DNSCodec", "Registry", "PreparedQueries", "MeshPolicy", "AccessPolicy", "Transport",
            "Threads", "ClusterAPI", "Audit", "Authentication",
        ],
        products: [nioCore, nioPosix, logging], testRooms: ["Compatibility"]),
    // A program of its own, beside the agent.
    Room(
        name: "SidecarProxy", rooms: ["Units", "JSON", "APIModel", "MeshPolicy", "APIClient"],
        products: [nioCore, nioPosix, nioSSL, nioTLS, logging],
        testRooms: ["Certificates"]),
    // whole
    Room(
        name: "AgentConfig",
        rooms: [
            "Units", "JSON", "APIModel", "Pattern", "HCL", "Registry", "MeshPolicy", "AccessPolicy", "Storage",
            "Certificates",
            "WebClient", "HealthChecks", "ClusterAPI", "Audit", "LocalAgent", "HTTPAPI", "DNSServer",
        ], products: [nioCore, nioSSL], tested: false, optimized: .no),
    Room(
        name: "Agent",
        rooms: [
            "Units", "JSON", "Pattern", "HCL", "Protocol", "DNSCodec", "Raft", "Registry", "MeshPolicy", "AccessPolicy",
            "Replica", "Processes", "Threads", "Storage", "Certificates", "Transport", "WebClient", "APIClient",
            "HealthChecks", "IdentityProviders", "ClusterAPI", "Audit", "Authentication", "MeshCA", "Cluster",
            "LocalAgent", "Xds", "SnapshotArchive", "HTTPAPI", "AgentRoutes", "MeshRoutes", "OperatorRoutes",
            "AllRoutes", "DNSServer", "AgentConfig",
        ],
        products: [nioCore, nioPosix, nioHTTP1, nioSSL, logging],
        testRooms: ["Compatibility"], optimized: .no),
    Room(
        name: "Terminal", rooms: ["Units", "JSON", "HCL", "Processes", "Storage", "WebClient", "APIClient"],
        products: [arguments, nioSSL], tested: false, optimized: .no),
    Room(
        name: "MeshCommands",
        rooms: [
            "Units", "JSON", "APIModel", "HCL", "MeshPolicy", "Processes", "APIClient", "LocalAgent", "SidecarProxy",
            "AgentConfig",
            "Terminal",
        ], products: [arguments, nioCore, nioPosix, logging], optimized: .no),
    Room(
        name: "serai",
        rooms: [
            "Units", "JSON", "Pattern", "HCL", "Protocol", "Raft", "Registry", "MeshPolicy", "AccessPolicy", "Replica",
            "Processes", "Allocator", "Gzip", "Storage", "Certificates", "WebClient", "APIClient", "ClusterAPI",
            "Audit", "Cluster", "LocalAgent", "SnapshotArchive", "HTTPAPI", "SidecarProxy", "AgentConfig", "Agent",
            "Terminal", "MeshCommands",
        ],
        products: [arguments, nioCore, nioPosix, nioHTTP1, nioSSL, protobuf, logging],
        testRooms: ["Compatibility"], optimized: .no, kind: .executable),
    // beside
    Room(name: "Compatibility", optimized: .no),
    // Shared by the tests of several rooms.
    Room(name: "TestSupport", rooms: ["Units"], tested: false),
    // For the tests of ClusterAPI and of all modules that import it.
    Room(
        name: "FakeServer", rooms: ["Units", "Protocol", "Registry", "Certificates", "ClusterAPI"], tested: false,
        optimized: .no),
    Room(name: "Linearizability", rooms: ["JSON"], testsCompute: true),
    Room(
        name: "Simulation",
        rooms: [
            "Units", "Protocol", "Raft", "Registry", "AccessPolicy", "Replica", "Storage", "FaultDisk", "Transport",
            "ClusterAPI", "Authentication", "Cluster", "LocalAgent", "HTTPAPI", "ACLRoutes", "Linearizability",
        ],
        products: [protobuf, nioCore, nioHTTP1, logging], testsCompute: true, skipsAccessChecks: true),
    Room(name: "simulate", rooms: ["Simulation"], products: [arguments], tested: false, kind: .executable),
    Room(name: "judge", rooms: ["Linearizability"], products: [arguments], tested: false, kind: .executable),
    Room(
        name: "rows", rooms: ["Units", "Protocol", "Registry"], products: [arguments], tested: false,
        kind: .executable),
    Room(
        name: "load", rooms: ["EnvoyProtocol", "WebClient", "GRPC"],
        products: [nioCore, nioPosix, histogram, arguments, protobuf], tested: false, kind: .executable),
]

let wanted: Set<String>? = Context.environment["SERAI_ROOMS"].map { text in
    var names = Set(text.split(separator: ",").map(String.init)).union(["TestSupport"])
    var open = Array(names)
    while let name = open.popLast() {
        for room in rooms where room.name == name {
            for other in room.rooms + room.testRooms where names.insert(other).inserted { open.append(other) }
        }
    }
    return names.contains("ClusterAPI") ? names.union(["FakeServer"]) : names
}
// A room that is only stood on keeps its tests to itself.
let named = Context.environment["SERAI_ROOMS"].map { Set($0.split(separator: ",").map(String.init)) }

let settings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .treatAllWarnings(as: .error),
]

func optimization(of room: Room) -> [SwiftSetting] {
    let flags =
        switch room.optimized {
        case .together: [String]()
        case .apart: ["-no-whole-module-optimization", "-enable-batch-mode", "-incremental"]
        // Assertions stay off, as in every other room of a release build.
        case .no: ["-Onone", "-assert-config", "Release"]
        }
    return flags.isEmpty ? [] : [.unsafeFlags(flags, .when(configuration: .release))]
}

func settings(of room: Room) -> [SwiftSetting] {
    settings + (room.skipsAccessChecks ? [.unsafeFlags(["-enforce-exclusivity=unchecked"])] : [])
        + optimization(of: room)
}

var targets: [Target] = []
for room in rooms where wanted?.contains(room.name) ?? true {
    let below = room.rooms.map { Target.Dependency(stringLiteral: $0) } + room.products
    let path =
        room.name == "EnvoyProtocol"
        ? "Sources/Protocol/Generated/Envoy"
        : ["load", "rows"].contains(room.name) ? "Benchmarks/\(room.name)" : "Sources/\(room.name)"
    switch room.kind {
    case .library:
        let excluded = room.name == "Protocol" ? ["Schemas", "generate", "Generated/Envoy"] : []
        targets.append(
            .target(
                name: room.name, dependencies: below, path: path, exclude: excluded,
                swiftSettings: settings(of: room)))
    case .executable:
        let excluded = room.name == "rows" ? ["README.md", "instructions"] : []
        targets.append(
            .executableTarget(
                name: room.name, dependencies: below, path: path, exclude: excluded, swiftSettings: settings(of: room)))
    case .c:
        let libraries: [String: LinkerSetting] = [
            "CFaultVFS": .linkedLibrary("sqlite3"),
            // Sanitizers bring their own malloc, so use them with debug builds.
            "Allocator": .linkedLibrary("jemalloc_pic", .when(configuration: .release)),
        ]
        targets.append(
            .target(
                name: room.name, path: path, exclude: room.name == "WebUI" ? ["files"] : [],
                linkerSettings: libraries[room.name].map { [$0] }))
    case .system:
        targets.append(.systemLibrary(name: room.name, path: path))
    }
    if room.tested, named?.contains(room.name) ?? true {
        let own = Target.Dependency(stringLiteral: room.name)
        let fakes = (room.rooms + [room.name]).contains("ClusterAPI") ? ["FakeServer"] : []
        let more = room.rooms + room.testRooms + ["TestSupport"] + fakes
        targets.append(
            .testTarget(
                name: "\(room.name)Tests",
                dependencies: [own] + more.map { Target.Dependency(stringLiteral: $0) } + room.products
                    + room.testProducts,
                path: "Tests/\(room.name)Tests", exclude: room.name == "Raft" ? ["README.md", "Scenarios"] : [],
                swiftSettings: settings + (room.testsCompute ? [] : [.unsafeFlags(["-Onone"])])))
    }
}

// SERAI_FUZZ=1: the fuzzers of Tests/Integration/fuzzers and nothing else. The rooms are cut down to what reads bytes from outside, so
// that the build is short, and compiled to tell libFuzzer which code an input reaches.
if Context.environment["SERAI_FUZZ"] != nil {
    let parts: [(room: String, files: [String]?, needs: [Target.Dependency])] = [
        ("Units", nil, []),
        ("JSON", nil, ["Units"]),
        ("APIModel", nil, ["Units", "JSON"]),
        ("Protocol", nil, ["Units", protobuf]),
        ("Raft", nil, ["Units", deque]),
        ("DNSCodec", nil, ["Units"]),
        ("HCL", nil, ["JSON"]),
        ("Pattern", nil, []),
        ("Filter", nil, ["Pattern"]),
        ("Cryptography", nil, ["COpenSSL", "Units"]),
        ("Certificates", nil, ["Cryptography", "Units", "Protocol"]),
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
        ("Registry", ["Locality.swift", "ServicePort.swift"], ["Units", "JSON"]),
        (
            "LocalAgent",
            ["Definitions.swift", "Maintenance.swift", "MeshRules.swift", "MetadataLimits.swift"].map {
                "Definitions/\($0)"
            },
            ["Units", "JSON", "APIModel", "Protocol", "Registry"]
        ),
        (
            "HTTPAPI", ["JSON", "Routes/RequestTarget.swift", "Handlers/DefinitionDecoder.swift"],
            ["Units", "JSON", "APIModel", "Registry", "LocalAgent", nioCore]
        ),
    ]
    // Built for debugging, so that packages come fast; ours are optimized all the same.
    let instrumented = settings + [.unsafeFlags(["-O", "-sanitize=fuzzer,address"])]
    targets = parts.map { part in
        .target(
            name: part.room, dependencies: part.needs, path: "Sources/\(part.room)",
            exclude: part.room == "Protocol"
                ? ["Schemas", "generate", "Generated/Envoy"]
                : part.room == "HTTPAPI"
                    ? ["JSON/ModelJSON.swift"] : [],
            sources: part.files, swiftSettings: instrumented)
    }
    targets.append(.systemLibrary(name: "COpenSSL", path: "Sources/COpenSSL"))
    targets.append(.target(name: "FuzzDriver", path: "Tests/Integration/fuzzers/driver", swiftSettings: settings))
    let fuzzers: [(name: String, needs: [Target.Dependency])] = [
        ("rpc", ["Units", "Protocol", "Raft", "Transport", nioCore, protobuf]),
        ("http", ["Units", "JSON", "HTTPAPI", nioCore]),
        ("definitions", ["Units", "JSON", "HTTPAPI", "LocalAgent", nioCore]),
        ("dns", ["Units", "DNSCodec"]),
        ("hcl", ["Units", "HCL"]),
        ("filter", ["Units", "Filter"]),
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
    platforms: [.macOS(.v15)],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.0"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.0"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.0"),
        .package(url: "https://github.com/apple/swift-nio-http2", from: "1.46.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.0"),
        // One of its default traits imports Foundation, which brings 34 MB of ICU's data into the program.
        .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0", traits: []),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
    ],
    targets: targets
)
