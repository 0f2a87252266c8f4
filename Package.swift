// swift-tools-version: 6.2
// Kiln's modules and their dependencies. ARCHITECTURE.md explains the layers.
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

/// `make tsan` builds with locks that the thread sanitizer understands.
let sanitized: [SwiftSetting] =
    Context.environment["KILN_THREAD_SANITIZER"] == nil ? [] : [.define("KILN_THREAD_SANITIZER")]

/// Test builds include switches that make a node violate its guarantees (`UnsafeSwitches`).
let switched: [SwiftSetting] =
    Context.environment["KILN_TEST_SWITCHES"] == nil ? [] : [.define("KILN_TEST_SWITCHES")]

/// Tests are not optimised, even in a release build: it takes longer than it saves.
let tests = strict + [.unsafeFlags(["-Onone"])]

/// Binary searches and the like.
let algorithms = Target.Dependency.product(name: "Algorithms", package: "swift-algorithms")

let package = Package(
    name: "kiln",
    products: [
        .executable(name: "kiln", targets: ["kiln"]),
        // A node for other packages' programs; docs/embedding.md.
        .library(name: "KilnNode", targets: ["KilnNode"]),
        // Reads keys from a node's memory; docs/near-clients.md.
        .library(name: "KilnNear", targets: ["KilnNear"]),
    ],
    // Each dependency is limited to the minor version that Kiln was tested with, so that a fresh
    // build gets only its bug fixes.
    dependencies: [
        .package(
            url: "https://github.com/apple/swift-argument-parser",
            .upToNextMinor(from: "1.8.2")),
        .package(
            url: "https://github.com/apple/swift-algorithms",
            .upToNextMinor(from: "1.2.1")),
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
        // r0
        .systemLibrary(name: "CXXHash"),
        .systemLibrary(name: "CIntrinsics"),
        .systemLibrary(name: "CLinux"),
        // The headers have their own folder because C programs include them.
        .systemLibrary(name: "CNear", path: "Sources/CNear/include"),
        // The reader of a node's shared memory, also used by C programs and the Python package.
        .target(name: "CNearClient", cSettings: [.headerSearchPath("../CNear/include")]),
        .systemLibrary(name: "COpenSSL", pkgConfig: "libssl", providers: [.apt(["libssl-dev"])]),
        // r1
        .target(
            name: "Primitives", dependencies: ["CXXHash", "CIntrinsics"], swiftSettings: strict),
        // r2
        .target(
            name: "MemcacheProtocol", dependencies: ["Primitives", "CIntrinsics"],
            swiftSettings: strict),
        .target(
            name: "Storage", dependencies: ["Primitives", "CIntrinsics", algorithms],
            swiftSettings: strict),
        .target(
            name: "HotKeys", dependencies: ["Primitives", algorithms], swiftSettings: strict),
        .target(
            name: "Placement", dependencies: ["Primitives", algorithms], swiftSettings: strict),
        .target(
            name: "SWIM", dependencies: ["Primitives", algorithms], swiftSettings: strict),
        .target(name: "Coherence", dependencies: ["Primitives", "CNear"], swiftSettings: strict),
        .target(name: "Raft", dependencies: ["Primitives"], swiftSettings: strict),
        .target(name: "NearRegion", dependencies: ["Primitives", "CNear"], swiftSettings: strict),
        .target(name: "TextFiles", swiftSettings: strict),
        // r3
        .target(
            name: "DataPlane",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "Coherence", "NearRegion", "Placement",
            ],
            swiftSettings: strict),
        .target(
            name: "ControlPlane",
            dependencies: ["Primitives", "Placement", "SWIM", "Raft", algorithms],
            swiftSettings: strict),
        .target(name: "TLS", dependencies: ["COpenSSL", "TextFiles"], swiftSettings: strict),
        // r4
        .target(
            name: "Routing",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "Placement", "Coherence", "DataPlane",
                algorithms,
            ],
            swiftSettings: strict),
        // r5
        .target(
            name: "NodeTransport",
            dependencies: [
                "Primitives", "Storage", "Placement", "SWIM", "Raft", "Coherence", "ControlPlane",
                "Routing", "TLS", "TextFiles", "CLinux", "COpenSSL",
                .product(name: "Logging", package: "swift-log"),
            ], swiftSettings: strict + sanitized + switched),
        .target(
            name: "LoadGenerator",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Placement", "TLS", "TextFiles", "CLinux",
                "CIntrinsics",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "Histogram", package: "hdrhistogram-swift"),
            ], swiftSettings: strict),
        // r6
        .target(
            name: "NodeControl",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "HotKeys", "Placement", "SWIM",
                "Raft", "Coherence", "ControlPlane", "Routing", "TLS", "NodeTransport", "CLinux",
                .product(name: "Logging", package: "swift-log"),
            ], swiftSettings: strict + sanitized + switched),
        .target(
            name: "NodeMemory",
            dependencies: [
                "Primitives", "Storage", "NearRegion", "NodeTransport", "CLinux",
                .product(name: "Logging", package: "swift-log"),
            ], swiftSettings: strict + sanitized),
        .target(
            name: "NodeViews",
            dependencies: [
                "Primitives", "Storage", "HotKeys", "Placement", "Coherence", "MemcacheProtocol",
                "ControlPlane", "NodeTransport", "CLinux",
            ], swiftSettings: strict + sanitized),
        .target(
            name: "Console",
            dependencies: [
                "LoadGenerator", "Primitives", "TLS", "TextFiles", "CLinux", algorithms,
            ],
            swiftSettings: strict),
        .target(name: "KilnNear", dependencies: ["CNearClient"], swiftSettings: strict),
        // r7
        .target(
            name: "CacheNode",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "HotKeys", "Placement", "Raft",
                "Coherence", "NearRegion", "DataPlane", "ControlPlane", "Routing", "TLS",
                "TextFiles", "NodeTransport", "NodeControl", "NodeMemory", "NodeViews", "CLinux",
                "COpenSSL", "CIntrinsics",
                .product(name: "Logging", package: "swift-log"),
            ], swiftSettings: strict + sanitized),
        // r8
        .target(
            name: "Admin",
            dependencies: [
                "CacheNode", .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
            ],
            resources: ["page.html", "style.css"].map { .embedInCode("Dashboard/\($0)") }
                + ["tools", "charts", "hotkeys", "usage", "nodes", "page"].map {
                    .embedInCode("Dashboard/\($0).js")
                },
            swiftSettings: strict),
        .target(
            name: "KilnNode",
            dependencies: [
                "CacheNode", "NodeTransport", "NodeViews",
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: strict),
        // r9
        .executableTarget(
            name: "kiln",
            dependencies: [
                "Admin", "CacheNode", "NodeControl", "NodeTransport", "NodeViews", "LoadGenerator",
                "Console", "HotKeys", "Placement", "Routing", "TLS", "TextFiles", "CLinux",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "Logging", package: "swift-log"),
            ], swiftSettings: strict),
        // Benchmarks
        .executableTarget(
            name: "kiln-micro",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "HotKeys", "Placement", "DataPlane",
            ],
            path: "Benchmarks/Micro",
            swiftSettings: strict),
        // Tests
        .testTarget(name: "PrimitivesTests", dependencies: ["Primitives"], swiftSettings: tests),
        .testTarget(name: "TextFilesTests", dependencies: ["TextFiles"], swiftSettings: tests),
        .testTarget(
            name: "MemcacheProtocolTests", dependencies: ["MemcacheProtocol", "Primitives"],
            swiftSettings: tests),
        .testTarget(
            name: "StorageTests", dependencies: ["Storage", "Primitives"], swiftSettings: tests),
        .testTarget(
            name: "DataPlaneTests",
            dependencies: [
                "DataPlane", "MemcacheProtocol", "Storage", "Coherence", "Placement", "Primitives",
                "TestScripts",
            ],
            swiftSettings: tests),
        .testTarget(
            name: "RoutingTests",
            dependencies: [
                "Routing", "DataPlane", "Storage", "Coherence", "MemcacheProtocol", "Placement",
                "Primitives",
            ],
            swiftSettings: tests),
        // Runs the targets of `make fuzz` on the saved corpus.
        .testTarget(
            name: "FuzzTests",
            dependencies: [
                "kiln", "CacheNode", "NodeTransport", "ControlPlane", "Routing", "DataPlane",
                "TLS", "Coherence", "Placement", "SWIM", "Raft", "Storage", "MemcacheProtocol",
                "Primitives", "TextFiles", "TestScripts",
            ],
            path: "Tests/Fuzz", exclude: ["Corpus", "RequestParser.dict"], swiftSettings: tests),
        .testTarget(
            name: "HotKeysTests", dependencies: ["HotKeys", "Primitives"], swiftSettings: tests),
        .testTarget(
            name: "PlacementTests", dependencies: ["Placement", "Primitives", "SchemaChecks"],
            exclude: ["Golden"],
            swiftSettings: tests),
        .testTarget(
            name: "SWIMTests", dependencies: ["SWIM", "TestScripts", "Primitives", "SchemaChecks"],
            exclude: ["Scenarios"],
            swiftSettings: tests),
        .testTarget(
            name: "CoherenceTests", dependencies: ["Coherence", "Primitives", "SchemaChecks"],
            swiftSettings: tests),
        .testTarget(
            name: "NearRegionTests", dependencies: ["NearRegion", "Primitives", "CNear"],
            swiftSettings: tests),
        .testTarget(
            name: "RaftTests", dependencies: ["Raft", "TestScripts", "Primitives", "SchemaChecks"],
            exclude: ["Scenarios"],
            swiftSettings: tests),
        .testTarget(
            name: "ControlPlaneTests",
            dependencies: [
                "ControlPlane", "Placement", "SWIM", "Raft", "Primitives", "SchemaChecks",
            ],
            swiftSettings: tests),
        .testTarget(name: "TLSTests", dependencies: ["TLS"], swiftSettings: tests),
        .testTarget(
            name: "NodeTransportTests", dependencies: ["NodeTransport", "Primitives", "Routing"],
            swiftSettings: tests),
        .testTarget(
            name: "NodeControlTests",
            dependencies: [
                "NodeControl", "NodeTransport", "Coherence", "ControlPlane", "Placement", "Raft",
                "Primitives",
            ],
            swiftSettings: tests),
        .testTarget(
            name: "NodeViewsTests",
            dependencies: [
                "NodeViews", "Coherence", "HotKeys", "NodeTransport", "Placement", "Primitives",
                "Storage",
            ],
            swiftSettings: tests),
        .testTarget(
            name: "CacheNodeTests",
            dependencies: [
                "CacheNode", "NodeControl", "NodeTransport", "Coherence", "Placement", "Primitives",
                "Routing", "NodeMemory",
            ],
            swiftSettings: tests),
        .testTarget(name: "KilnNodeTests", dependencies: ["KilnNode"], swiftSettings: tests),
        // Writes a region as a node does. The Python tests of near clients also use it.
        .target(
            name: "ToyRegion", path: "Tests/ToyRegion",
            cSettings: [.headerSearchPath("../../Sources/CNear/include")]),
        .testTarget(
            name: "KilnNearTests", dependencies: ["KilnNear", "ToyRegion"], swiftSettings: tests),
        .testTarget(
            name: "LoadGeneratorTests",
            dependencies: ["LoadGenerator", "Placement", "Primitives", "TextFiles"],
            swiftSettings: tests),
        .testTarget(
            name: "ConsoleTests", dependencies: ["Console", "LoadGenerator"],
            swiftSettings: tests),
        // Compares what we write with the schemas in proto.
        .target(name: "SchemaChecks", path: "Tests/SchemaChecks", swiftSettings: strict),
        // Runs scripted scenarios against a single state machine.
        .target(name: "TestScripts", path: "Tests/TestScripts", swiftSettings: strict),
        // Programs that read a simulated node's memory.
        .systemLibrary(name: "CNearReader", path: "Tests/CNearReader"),
        // Clusters of the pure protocols on a virtual network, clock and disk.
        .target(
            name: "ClusterSimulator",
            dependencies: [
                "Primitives", "MemcacheProtocol", "Storage", "Placement", "SWIM", "Raft",
                "HotKeys", "Coherence", "NearRegion", "DataPlane", "ControlPlane", "Routing",
                "CNearReader",
            ],
            path: "Tests/ClusterSimulator", swiftSettings: strict),
        .executableTarget(
            name: "kiln-simulate", dependencies: ["ClusterSimulator"],
            path: "Tests/Simulate", swiftSettings: strict),
        .testTarget(
            name: "SimulationTests",
            dependencies: ["ClusterSimulator", "SWIM", "Raft", "Placement", "Primitives"],
            swiftSettings: tests),
        .testTarget(
            name: "KilnCommandTests",
            dependencies: [
                "kiln", "CacheNode", "NodeControl", "NodeTransport", "NodeViews", "LoadGenerator",
                "TextFiles", "TLS",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "Logging", package: "swift-log"),
            ], swiftSettings: tests),
        // These tests start the built executable, so they depend on it.
        .testTarget(name: "NodeTests", dependencies: ["kiln"], swiftSettings: tests),
        .testTarget(name: "TidyTests", swiftSettings: tests),
    ],
    swiftLanguageModes: [.v6]
)
