/// The number of stored properties of each type: the state that a reader must keep in mind.
enum TypeSizes {
    /// The stored properties that a type may have; one with more is two types.
    static let propertyLimit = 20
    /// The types that have more, with numbers that may only be lowered.
    static let largerLimits: [String: Int] = [
        "CacheNode.DataLoop": 30,
        "CacheNode.NodeConfiguration": 47,
        "CacheNode.NodeShared": 35,
        "ControlPlane.ControlPlaneInstance": 48,
        "ControlPlane.ControlPlaneSettings": 28,
        "DataPlane.HandOffSource": 23,
        "DataPlane.ShardCounters": 21,
        "DataPlane.ShardInstance": 22,
        "LoadGenerator.LoadSettings": 27,
        "LoadGenerator.LoadWorker": 31,
        "NodeControl.ClusterMetrics": 21,
        "NodeControl.ClusterShared": 25,
        "NodeControl.ControlThread": 34,
        "Raft.RaftInstance": 22,
        "Routing.ClusterRouter": 24,
        "Routing.ReplyQueue": 24,
        "SWIM.SWIMInstance": 41,
        "Storage.Store": 34,
        "Storage.StoreStatistics": 22,
        "kiln.ClusterOptions": 21,
        "kiln.LoadOptions": 21,
    ]

    /// Returns the top-level types of `files` that break their limit, each as `module.type: why`.
    ///
    /// A larger limit must be exact, so that a property that was removed cannot come back.
    static func violations(in files: [SourceFile], larger: [String: Int] = largerLimits) -> [String]
    {
        var counts: [String: Int] = [:]
        for file in files where file.isSwift {
            guard let module = file.module else { continue }
            var type: String?
            for line in file.codeLines {
                type = type ?? declared(in: line)
                if let type {
                    counts["\(module).\(type)", default: 0] += storedProperties(in: line)
                }
                if line.hasSuffix("}") && !line.hasPrefix(" ") { type = nil }
            }
        }
        return counts.compactMap { name, count in
            let isRight = larger[name].map { $0 == count } ?? (count <= propertyLimit)
            let limit = larger[name] ?? propertyLimit
            return isRight ? nil : "\(name): \(count) stored properties, but its limit is \(limit)"
        }.sorted()
    }

    /// Returns the type that a line begins, unless it lies within another one.
    private static func declared(in line: String) -> String? {
        guard !line.hasPrefix(" ") else { return nil }
        let words = line.split { !$0.isLetter && !$0.isNumber }
        let place = words.firstIndex { ["struct", "class"].contains($0) }
        return place.flatMap { words.dropFirst($0 + 1).first }.map(String.init)
    }

    /// Returns the number of stored properties that a line of a top-level type declares.
    private static func storedProperties(in line: String) -> Int {
        guard line.prefix(while: { $0 == " " }).count == 4 else { return 0 }
        let words = line.split(separator: " ")
        guard let place = words.firstIndex(where: { $0 == "let" || $0 == "var" }),
            !words[..<place].contains("static")
        else { return 0 }
        let declaration = words[(place + 1)...].joined(separator: " ")
        let isComputed = declaration.prefix { $0 != "=" }.contains("{")
        let names = declaration.prefix { $0 != ":" && $0 != "=" }
        return isComputed ? 0 : names.count { $0 == "," } + 1
    }
}
