/// The rooms of the house and their ranks: ARCHITECTURE.md is the map, this table is the law.
enum Rooms {
    /// A room may import rooms of lower rank only, never one of its own rank.
    static let ranks: [String: Int] = [
        "CIntrinsics": 0, "CXXHash": 0, "CLinux": 0, "CNear": 0,
        "CNearClient": 0, "COpenSSL": 0,
        "Primitives": 1,
        "MemcacheProtocol": 2, "Storage": 2, "HotKeys": 2, "Placement": 2, "SWIM": 2, "Raft": 2,
        "Coherence": 2, "NearRegion": 2, "TextFiles": 2,
        "DataPlane": 3, "ControlPlane": 3, "TLS": 3,
        "Routing": 4,
        "NodeTransport": 5, "LoadGenerator": 5,
        "NodeControl": 6, "NodeMemory": 6, "NodeViews": 6, "Console": 6, "KilnNear": 6,
        "CacheNode": 7,
        "Admin": 8, "KilnNode": 8,
        "kiln": 9,
    ]

    /// Ranks whose rooms are pure: inputs, time and seed come in, effects go out.
    static let pureRanks = 1...4

    /// Rooms of these ranks that are not: OpenSSL draws its own random numbers, files are read.
    static let impureRooms = ["TLS", "TextFiles"]

    /// Rooms whose threads meet: only there the compiler may be told that something is safe.
    static let haveThreads = ["NodeTransport", "NodeControl", "NodeMemory", "CacheNode"]

    /// Shims and libraries without a system call or state, which pure rooms may import.
    static let pureHelpers = ["Algorithms", "CIntrinsics", "CNear", "CXXHash", "DequeModule"]

    /// The outside modules that each impure room may import, besides the standard library.
    static let outsideImports: [String: [String]] = [
        "NodeTransport": ["Glibc", "Logging", "Synchronization"],
        "NodeControl": ["Glibc", "Logging", "Synchronization"],
        "NodeMemory": ["Glibc", "Logging", "Synchronization"],
        "NodeViews": ["Glibc", "Synchronization"],
        "CacheNode": ["Glibc", "Logging", "Synchronization"],
        "TLS": ["Glibc"],
        "TextFiles": ["Glibc"],
        "LoadGenerator": ["Algorithms", "DequeModule", "Glibc", "Histogram", "Synchronization"],
        "Console": [
            "Algorithms", "FoundationEssentials", "Glibc", "Histogram", "Synchronization",
        ],
        "Admin": ["Glibc", "Logging", "NIOCore", "NIOHTTP1", "NIOPosix", "Synchronization"],
        "KilnNode": ["Logging"],
        "kiln": ["ArgumentParser", "Glibc", "Logging", "Synchronization"],
    ]

    /// Returns true if `room` is pure.
    static func isPure(_ room: String) -> Bool {
        !impureRooms.contains(room) && (ranks[room].map(pureRanks.contains) ?? false)
    }

    /// The modules that `file` imports, with their line numbers, counted from 1.
    static func imports(of file: SourceFile) -> [(line: Int, module: String)] {
        var imports: [(line: Int, module: String)] = []
        for (index, line) in file.codeLines.enumerated() {
            let words = line.split { $0 == " " || $0 == ";" }.map(String.init)
            guard let position = words.firstIndex(of: "import"), position + 1 < words.count else {
                continue
            }
            // Attributes and an access level may stand before it, a kind of declaration after it.
            let isImport = words[..<position].allSatisfy {
                $0.hasPrefix("@") || accessLevels.contains($0)
            }
            guard isImport else { continue }
            var name = words[position + 1]
            if declarationKinds.contains(name), position + 2 < words.count {
                name = words[position + 2]
            }
            imports.append((index + 1, String(name.prefix { $0 != "." })))
        }
        return imports
    }

    private static let accessLevels = ["public", "package", "internal", "fileprivate", "private"]
    private static let declarationKinds = [
        "struct", "class", "enum", "protocol", "func", "var", "let", "typealias",
    ]
}
