/// The sizes of types, each with all its extensions in its module.
enum TypeSizes {
    /// Lines that a type may have: one that is longer is two types.
    static let lineLimit = 800
    /// Types that may have more: state machines that follow a paper or a protocol, and the threads.
    static let largerLimits = [
        "RaftInstance": 3_200, "ControlPlaneInstance": 3_200, "SWIMInstance": 2_500,
        "ShardInstance": 2_500, "Store": 2_200, "DataLoop": 3_000, "ControlThread": 2_000,
        "LoopClients": 1_200, "ServerAnswer": 900,
        // The rules for copies, flushes and reply order of every command, which the simulator runs.
        "ClusterRouter": 1_450,
    ]

    /// Returns the types of `files` that have too many lines, each as `module.type: why`.
    static func violations(in files: [SourceFile]) -> [String] {
        var counts: [[String]: Int] = [:]
        for file in files where file.isSwift {
            guard let module = file.module else { continue }
            var type: String?
            for line in file.codeLines {
                type = type ?? declared(in: line)
                if let type { counts[[module, type], default: 0] += 1 }
                if line.hasSuffix("}") && !line.hasPrefix(" ") { type = nil }
            }
        }
        return counts.compactMap { name, count in
            let limit = largerLimits[name[1]] ?? lineLimit
            return count > limit ? "\(name[0]).\(name[1]): \(count) lines, at most \(limit)" : nil
        }.sorted()
    }

    /// Returns the type that a line begins or extends, unless it lies within another one.
    private static func declared(in line: String) -> String? {
        guard !line.hasPrefix(" ") else { return nil }
        let words = line.split { !$0.isLetter && !$0.isNumber }
        let place = words.firstIndex { ["struct", "class", "enum", "extension"].contains($0) }
        return place.flatMap { words.dropFirst($0 + 1).first }.map(String.init)
    }
}
