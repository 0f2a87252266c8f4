// swift-tools-version: 6.2
// Kiln's modules and their dependencies. docs/internals/map.md explains the layers.
import PackageDescription

/// Settings for all modules: warnings are errors, and imports are explicit.
let strict: [SwiftSetting] = [
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    // `@_lifetime` lets modules that own memory return spans of it.
    .enableExperimentalFeature("Lifetimes"),
]

/// Test builds include switches that make a node violate its guarantees (`UnsafeSwitches`).
let switched: [SwiftSetting] =
    Context.environment["KILN_TEST_SWITCHES"] == nil ? [] : [.define("KILN_TEST_SWITCHES")]

/// Tests, the command line, its output and the admin pages are not optimised in any build.
///
/// Optimising them takes longer than it saves, as no cache request passes through them.
let unoptimised: [SwiftSetting] = [.unsafeFlags(["-Onone"])]

/// The modules that the build scripts optimise: `all` on the path of a request, or only the `core`.
let optimisedModules = Context.environment["KILN_OPTIMISE"]

/// The build scripts turn optimisation off for all packages, and these flags turn it back on.
///
/// No build then waits for the optimisation of SwiftNIO and the argument parser.
let optimised: [SwiftSetting] =
    optimisedModules == nil
    ? [] : [.unsafeFlags(["-Xfrontend", "-O", "-Xfrontend", "-enable-default-cmo"])]

/// The node and the tools stay unoptimised with `scripts/build-tests --quick`.
let optimisedUnlessQuick: [SwiftSetting] = optimisedModules == "core" ? [] : optimised

let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let argumentParser = Target.Dependency.product(
    name: "ArgumentParser", package: "swift-argument-parser")

/// Returns a module in a folder of Sources.
func module(
    _ path: String, _ dependencies: [Target.Dependency] = [], settings: [SwiftSetting]? = nil
) -> Target {
    let settings = settings ?? (path.hasPrefix("Core/") ? optimised : optimisedUnlessQuick)
    return .target(
        name: String(path.drop { $0 != "/" }.dropFirst()), dependencies: dependencies,
        path: "Sources/\(path)", swiftSettings: strict + settings)
}

/// Returns a test target in a folder of Tests.
func tests(
    _ name: String, _ dependencies: [Target.Dependency] = [], in folder: String = "Unit",
    exclude: [String] = []
) -> Target {
    .testTarget(
        name: name, dependencies: dependencies, path: "Tests/\(folder)/\(name)", exclude: exclude,
        swiftSettings: strict + unoptimised)
}

let package = Package(
    name: "kiln",
    products: [
        .executable(name: "kiln", targets: ["kiln"]),
        // A node for other packages' programs; docs/reference/embedding.md.
        .library(name: "KilnNode", targets: ["KilnNode"]),
        // Reads keys from a node's memory; docs/using/near-clients.md.
        .library(name: "KilnNear", targets: ["KilnNear"]),
    ],
    // Each dependency is limited to the minor version that Kiln was tested with, so that a fresh
    // build gets only its bug fixes.
    dependencies: [
        .package(
            url: "https://github.com/apple/swift-argument-parser",
            .upToNextMinor(from: "1.8.2")),
        .package(
            url: "https://github.com/apple/swift-collections",
            .upToNextMinor(from: "1.6.0")),
        .package(
            url: "https://github.com/apple/swift-log",
            .upToNextMinor(from: "1.16.2")),
        .package(
            url: "https://github.com/HdrHistogram/hdrhistogram-swift",
            .upToNextMinor(from: "0.2.0")),
        .package(
            url: "https://github.com/apple/swift-nio",
            .upToNextMinor(from: "2.101.2")),
    ],
    targets: [
        // Rank 0
        .systemLibrary(name: "CXXHash", path: "Sources/C/CXXHash"),
        .systemLibrary(name: "CIntrinsics", path: "Sources/C/CIntrinsics"),
        .systemLibrary(name: "CLinux", path: "Sources/C/CLinux"),
        // The headers have their own folder because C programs include them.
        .systemLibrary(name: "CNear", path: "Sources/Clients/CNear/include"),
        // The reader of a node's shared memory, also used by C programs and the Python package.
        .target(
            name: "CNearClient", path: "Sources/Clients/CNearClient",
            cSettings: [.headerSearchPath("../CNear/include")]),
        .systemLibrary(
            name: "COpenSSL", path: "Sources/C/COpenSSL", pkgConfig: "libssl",
            providers: [.apt(["libssl-dev"])]),
        // Rank 1
        module("Core/Primitives", ["CXXHash", "CIntrinsics"]),
        module("Tools/Platform"),
        // Rank 2
        module("Core/MemcacheProtocol", ["Primitives", "CIntrinsics"]),
        module("Core/Storage", ["Primitives", "CIntrinsics"]),
        module("Core/HotKeys", ["Primitives"]),
        module("Core/Placement", ["Primitives", "CXXHash"]),
        module("Core/SWIM", ["Primitives"]),
        module("Core/Coherence", ["Primitives", "CIntrinsics", "CNear"]),
        module("Core/Raft", ["Primitives"]),
        module("Core/NearRegion", ["Primitives", "CNear"]),
        module("Tools/TextFiles", ["Platform"]),
        module("Core/Handover", ["Primitives"]),
        module("Tools/MigrationRules", ["Primitives"]),
        // Rank 3
        module(
            "Core/DataPlane",
            [
                "Primitives", "MemcacheProtocol", "Storage", "Coherence", "NearRegion", "Placement",
                "Handover",
            ]),
        module("Core/ControlPlane", ["Primitives", "Placement", "SWIM", "Raft"]),
        module("Core/ClientLearning", ["Primitives", "Placement"]),
        module("Node/TLS", ["COpenSSL", "TextFiles"]),
        // Rank 4
        module(
            "Core/Routing",
            [
                "Primitives", "MemcacheProtocol", "Storage", "Placement", "Coherence", "DataPlane",
                "NearRegion",
            ]),
        // Rank 5
        module(
            "Node/NodeTransport",
            [
                "Platform", "Primitives", "Storage", "Placement", "SWIM", "Raft", "Coherence",
                "ControlPlane", "MemcacheProtocol", "Routing", "TLS", "TextFiles", "Handover",
                "CLinux", "COpenSSL", logging,
            ], settings: optimisedUnlessQuick + switched),
        module(
            "Tools/ToolClient", ["Platform", "Primitives", "MemcacheProtocol", "TLS", "CLinux"]),
        // Rank 6
        module(
            "Tools/LoadGenerator",
            [
                "ToolClient", "Platform", "Primitives", "MemcacheProtocol", "Placement", "TLS",
                "TextFiles", "CLinux", "CIntrinsics", "CNearClient",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "Histogram", package: "hdrhistogram-swift"),
            ]),
        module(
            "Node/NodeControl",
            [
                "Platform", "Primitives", "MemcacheProtocol", "Storage", "HotKeys", "Placement",
                "SWIM", "Raft", "Coherence", "ControlPlane", "ClientLearning", "Routing", "TLS",
                "NodeTransport", "CLinux", logging,
            ], settings: optimisedUnlessQuick + switched),
        module(
            "Node/NodeMemory",
            [
                "Platform", "Primitives", "Storage", "NearRegion", "NodeTransport", "CLinux",
                logging,
            ]),
        module(
            "Node/NodeViews",
            [
                "Primitives", "Storage", "HotKeys", "Placement", "Coherence", "MemcacheProtocol",
                "ControlPlane", "NodeTransport", "CLinux",
            ]),
        module("Clients/KilnNear", ["CNearClient"]),
        // Rank 7
        module(
            "Tools/Console",
            [
                "ToolClient", "LoadGenerator", "Platform", "Primitives", "HotKeys", "TLS",
                "TextFiles", "CLinux",
            ], settings: unoptimised),
        module(
            "Node/CacheNode",
            [
                "Platform", "Primitives", "MemcacheProtocol", "Storage", "HotKeys", "Placement",
                "Raft", "Coherence", "NearRegion", "DataPlane", "ControlPlane", "Routing", "TLS",
                "TextFiles", "NodeTransport", "NodeControl", "NodeMemory", "NodeViews", "CLinux",
                "COpenSSL", "CIntrinsics", "Handover", "ClientLearning", logging,
            ]),
        // Rank 8
        module(
            "Tools/Migration",
            [
                "MigrationRules", "Platform", "Primitives", "MemcacheProtocol", "ToolClient",
                "Console", "Placement", "ClientLearning",
            ]),
        .target(
            name: "Admin",
            dependencies: [
                "CacheNode", "TLS", .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                logging,
            ],
            path: "Sources/Node/Admin",
            resources: ["page.html", "style.css"].map { .embedInCode("Dashboard/\($0)") }
                + ["tools", "charts", "hotkeys", "usage", "nodes", "page"].map {
                    .embedInCode("Dashboard/\($0).js")
                },
            swiftSettings: strict + unoptimised),
        module("Node/KilnNode", ["CacheNode", "NodeTransport", "NodeViews", logging]),
        // Rank 9
        .executableTarget(
            name: "kiln",
            dependencies: [
                "Admin", "CacheNode", "NodeControl", "NodeTransport", "NodeViews", "LoadGenerator",
                "Console", "HotKeys", "Placement", "Routing", "TLS", "TextFiles", "CLinux",
                "Migration", "Platform", "Primitives", "ToolClient", "COpenSSL", argumentParser,
                logging,
            ], path: "Sources/Tools/kiln", swiftSettings: strict + unoptimised),
        // Benchmarks
        .executableTarget(
            name: "kiln-micro",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "HotKeys", "Placement", "DataPlane",
            ],
            path: "Benchmarks/Micro",
            swiftSettings: strict + optimisedUnlessQuick),
        // Tests
        tests("PrimitivesTests", ["Primitives"]),
        tests("HandoverTests", ["Handover", "Primitives", "SchemaChecks"]),
        tests("PlatformTests", ["Platform"]),
        tests("TextFilesTests", ["TextFiles"]),
        tests("MemcacheProtocolTests", ["MemcacheProtocol", "Primitives"]),
        tests("StorageTests", ["Storage", "Primitives", "TestScripts"]),
        tests(
            "DataPlaneTests",
            [
                "DataPlane", "MemcacheProtocol", "Storage", "Coherence", "Placement", "Primitives",
                "TestScripts",
            ]),
        tests(
            "RoutingTests",
            [
                "Routing", "DataPlane", "Storage", "Coherence", "MemcacheProtocol", "Placement",
                "NearRegion", "Primitives",
            ]),
        // Runs the targets of `make fuzz` on the saved corpus.
        .testTarget(
            name: "FuzzTests",
            dependencies: [
                "kiln", "CacheNode", "NodeTransport", "ControlPlane", "Routing", "DataPlane",
                "TLS", "Coherence", "Placement", "SWIM", "Raft", "Storage", "MemcacheProtocol",
                "Primitives", "TextFiles", "TestScripts", "ClientLearning", "Handover",
                "LoadGenerator", "Migration", "ToolClient",
            ],
            path: "Tests/Fuzz", exclude: ["Corpus", "RequestParser.dict"],
            swiftSettings: strict + unoptimised),
        tests("HotKeysTests", ["HotKeys", "Primitives"]),
        tests("PlacementTests", ["Placement", "Primitives", "SchemaChecks"], exclude: ["Golden"]),
        tests(
            "SWIMTests", ["SWIM", "TestScripts", "Primitives", "SchemaChecks"],
            exclude: ["Scenarios"]),
        tests("CoherenceTests", ["Coherence", "Primitives", "SchemaChecks"]),
        tests("NearRegionTests", ["NearRegion", "Primitives", "CNear"]),
        tests(
            "RaftTests", ["Raft", "TestScripts", "Primitives", "SchemaChecks"],
            exclude: ["Scenarios"]),
        tests(
            "ControlPlaneTests",
            ["ControlPlane", "Placement", "SWIM", "Raft", "Primitives", "SchemaChecks"]),
        tests(
            "ClientLearningTests",
            ["ClientLearning", "HashingClients", "Placement", "Primitives", "SchemaChecks"]),
        tests("TLSTests", ["TLS"]),
        tests("NodeTransportTests", ["NodeTransport", "Primitives", "Routing", "SchemaChecks"]),
        tests(
            "NodeControlTests",
            [
                "NodeControl", "NodeTransport", "Coherence", "ControlPlane", "Placement", "Raft",
                "Primitives", "Routing", logging,
            ]),
        tests(
            "NodeViewsTests",
            [
                "NodeViews", "Coherence", "HotKeys", "NodeTransport", "Placement", "Primitives",
                "Storage",
            ]),
        tests(
            "CacheNodeTests",
            [
                "CacheNode", "NodeControl", "NodeTransport", "Coherence", "Placement", "Primitives",
                "Routing", "NodeMemory", "MemcacheProtocol", "DataPlane", "Storage", "CLinux",
                logging,
            ]),
        tests("KilnNodeTests", ["KilnNode"]),
        // Writes a region as a node does. The Python tests of near clients also use it.
        .target(
            name: "ToyRegion", path: "Tests/Support/ToyRegion",
            cSettings: [.headerSearchPath("../../../Sources/Clients/CNear/include")]),
        tests("KilnNearTests", ["KilnNear", "ToyRegion"]),
        tests("ToolClientTests", ["ToolClient"]),
        tests(
            "LoadGeneratorTests",
            ["ToolClient", "LoadGenerator", "Placement", "Primitives", "TextFiles"]),
        tests("ConsoleTests", ["Console", "LoadGenerator", "Primitives", "ToolClient"]),
        tests("MigrationRulesTests", ["MigrationRules", "Primitives"]),
        tests(
            "MigrationTests",
            ["Console", "Migration", "MigrationRules", "Primitives", "ToolClient"]),
        // Compares what we write with the schemas in proto.
        .target(name: "SchemaChecks", path: "Tests/Support/SchemaChecks", swiftSettings: strict),
        // Clients that hash their keys, and a model of a cluster that learns from them.
        .target(
            name: "HashingClients", dependencies: ["ClientLearning", "Placement", "Primitives"],
            path: "Tests/Support/HashingClients", swiftSettings: strict + optimised),
        // Runs scripted scenarios against a single state machine.
        .target(name: "TestScripts", path: "Tests/Support/TestScripts", swiftSettings: strict),
        // Programs that read a simulated node's memory.
        .systemLibrary(name: "CNearReader", path: "Tests/Simulation/CNearReader"),
        // Clusters of the pure protocols on a virtual network, clock and disk.
        .target(
            name: "ClusterSimulator",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "Placement", "SWIM", "Raft",
                "HotKeys", "Coherence", "NearRegion", "DataPlane", "ControlPlane", "Routing",
                "CNearReader", "HashingClients", "Handover",
            ],
            path: "Tests/Simulation/ClusterSimulator", swiftSettings: strict + optimised),
        .executableTarget(
            name: "kiln-simulate", dependencies: ["ClusterSimulator"],
            path: "Tests/Simulation/Simulate", swiftSettings: strict),
        tests(
            "SimulationTests", ["ClusterSimulator", "SWIM", "Raft", "Placement", "Primitives"],
            in: "Simulation"),
        tests(
            "KilnCommandTests",
            [
                "kiln", "CacheNode", "NodeControl", "NodeTransport", "NodeViews", "LoadGenerator",
                "TextFiles", "TLS", "ToolClient", argumentParser, logging,
            ]),
        // These tests start the built executable, so they depend on it.
        tests("NodeTests", ["kiln"], in: "System"),
        tests("TidyTests"),
    ],
    swiftLanguageModes: [.v6]
)

// SwiftPM links all test targets into one executable, so `make test ONLY=MODULE` hides the others.
if let module = Context.environment["KILN_ONLY_TESTS"] {
    package.targets.removeAll { $0.isTest && $0.name != "\(module)Tests" }
}
