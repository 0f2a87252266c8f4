/// The modules, their ranks and their allowed imports, as docs/internals/map.md describes them.
enum Modules {
    /// A module may import modules of lower rank only, never one of its own rank.
    static let ranks: [String: Int] = [
        "CIntrinsics": 0, "CXXHash": 0, "CLinux": 0, "CNear": 0,
        "CNearClient": 0, "COpenSSL": 0,
        "Primitives": 1, "Platform": 1,
        "MemcacheProtocol": 2, "Storage": 2, "HotKeys": 2, "Placement": 2, "SWIM": 2, "Raft": 2,
        "Coherence": 2, "NearRegion": 2, "TextFiles": 2, "MigrationRules": 2, "Handover": 2,
        "DataPlane": 3, "ControlPlane": 3, "TLS": 3,
        "ClientLearning": 3,
        "Routing": 4,
        "NodeTransport": 5, "ToolClient": 5,
        "NodeControl": 6, "NodeMemory": 6, "NodeViews": 6, "LoadGenerator": 6, "KilnNear": 6,
        "CacheNode": 7, "Console": 7,
        "Admin": 8, "KilnNode": 8, "Migration": 8,
        "kiln": 9,
    ]

    /// Ranks whose modules are pure: inputs, time and seed come in, effects go out.
    static let pureRanks = 1...4

    /// Impure modules of these ranks: TLS uses OpenSSL's random numbers, the others read files.
    static let impureModules = ["TLS", "TextFiles", "Platform"]

    /// Modules that share state between threads; only these may bypass concurrency checks.
    static let haveThreads = ["NodeTransport", "NodeControl", "NodeMemory", "CacheNode"]

    /// Shims and libraries without a system call or state, which pure modules may import.
    static let pureHelpers = ["CIntrinsics", "CNear", "CXXHash", "DequeModule"]

    /// The outside modules that each impure module may import, besides the standard library.
    static let outsideImports: [String: [String]] = [
        "NodeTransport": ["Glibc", "Logging", "Synchronization"],
        "NodeControl": ["Glibc", "Logging", "Synchronization"],
        "NodeMemory": ["Glibc", "Logging", "Synchronization"],
        "NodeViews": ["Glibc", "Synchronization"],
        "CacheNode": ["Glibc", "Logging", "Synchronization"],
        "TLS": ["Glibc"],
        "Platform": ["FoundationEssentials", "Glibc"],
        "TextFiles": ["FoundationEssentials", "Glibc", "Synchronization"],
        "LoadGenerator": ["DequeModule", "Glibc", "Histogram", "Synchronization"],
        "Console": ["FoundationEssentials", "Glibc", "Histogram", "Synchronization"],
        "ToolClient": ["Glibc"],
        "Migration": ["Glibc"],
        "Admin": ["Glibc", "Logging", "NIOCore", "NIOHTTP1", "NIOPosix", "Synchronization"],
        "KilnNode": ["Logging"],
        "kiln": ["ArgumentParser", "Glibc", "Logging", "Synchronization"],
    ]

    /// Returns true if `module` is pure.
    static func isPure(_ module: String) -> Bool {
        !impureModules.contains(module) && (ranks[module].map(pureRanks.contains) ?? false)
    }

    /// The modules that `file` imports, with their line numbers, counted from 1.
    static func imports(of file: SourceFile) -> [(line: Int, module: String)] {
        var imports: [(line: Int, module: String)] = []
        for (index, line) in file.codeLines.enumerated() where line.containsBytes(of: "import") {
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
