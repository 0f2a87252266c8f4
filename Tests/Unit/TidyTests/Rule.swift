/// Something that must hold in every file of the repository.
///
/// Each rule brings samples that break it and samples that do not, so that a rule which has gone
/// blind fails its own test.
enum Rule: String, CaseIterable, Sendable {
    case importsLowerRanksOnly
    case pureModulesImportNothingImpure
    case impureModulesImportWhatIsListed
    case pureModulesReadNoClock
    case pureModulesUseSeededRandomness
    case pureModulesPrintNothing
    case nothingIsLeftToDoOnMain
    case concurrencyChecksStayOn
    case locksCompileWithTheThreadSanitizer
    case packageHasNoUnsafeFlags
    case filesAreShort
    case linesAreShort
    case docCommentsNameTheirSubject
    case nothingPointsOutside
    case dataPathUsesIntervalsAndEnums

    /// Lines of `file` that break the rule, each as `path:line: why`.
    func violations(in file: SourceFile) -> [String] {
        let found: [(line: Int, why: String)]
        switch self {
        case .importsLowerRanksOnly: found = Self.rankViolations(file)
        case .pureModulesImportNothingImpure: found = Self.pureImportViolations(file)
        case .impureModulesImportWhatIsListed: found = Self.outsideImportViolations(file)
        case .pureModulesReadNoClock: found = Self.words(Self.clockWords, inPureModule: file)
        case .pureModulesPrintNothing: found = Self.words(Self.printWords, inPureModule: file)
        case .pureModulesUseSeededRandomness: found = Self.randomViolations(file)
        case .nothingIsLeftToDoOnMain: found = Self.leftoverViolations(file)
        case .concurrencyChecksStayOn: found = Self.concurrencyViolations(file)
        case .locksCompileWithTheThreadSanitizer: found = Self.lockViolations(file)
        case .packageHasNoUnsafeFlags: found = Self.flagViolations(file)
        case .filesAreShort: found = Self.lengthViolations(file)
        case .linesAreShort: found = Self.widthViolations(file)
        case .docCommentsNameTheirSubject: found = Self.clauseViolations(file)
        case .nothingPointsOutside: found = Self.outsideViolations(file)
        case .dataPathUsesIntervalsAndEnums: found = Self.denseViolations(file)
        }
        return found.map { "\(file.path):\($0.line): \($0.why)" }
    }

    /// Lines a Swift file may have: one that is longer is two files.
    static let lineLimit = 800
    /// Columns a line may have, as in `.swift-format`.
    static let columnLimit = 100

    static let clockWords = [
        "ContinuousClock", "SuspendingClock", "DispatchTime", "clock_gettime", "Date(", "Date.now",
        "Task.sleep", "Thread.sleep",
    ]
    static let printWords = [
        "print(", "debugPrint(", "dump(", "Logger", "os_log", "NSLog", "readLine(",
    ]
    /// First words of clauses that stand in for the name of a thing, as in "Who owns the key".
    static let clauseWords: Set<Substring> = [
        "Who", "Whom", "Whose", "Whoever", "What", "Whatever", "Which", "Whichever", "Where",
        "Wherever", "When", "Whenever", "How", "Whether", "Why",
    ]
    /// Words that may stand before them, as in "Since when it leads".
    static let prepositions = [
        "Since", "Until", "For", "By", "With", "Under", "In", "At", "To", "From", "Of", "On",
        "Up to", "Through",
    ]
}

extension Rule {
    typealias Findings = [(line: Int, why: String)]

    private static func rankViolations(_ file: SourceFile) -> Findings {
        guard let module = file.module else { return [] }
        guard let rank = Modules.ranks[module] else {
            return [
                (1, "module \(module) is not in the table in Tests/Unit/TidyTests/Modules.swift")
            ]
        }
        guard file.isSwift else { return [] }
        return Modules.imports(of: file).compactMap { line, imported in
            guard let other = Modules.ranks[imported], other >= rank else { return nil }
            return (line, "\(module) has rank \(rank) and imports \(imported) of rank \(other)")
        }
    }

    private static func pureImportViolations(_ file: SourceFile) -> Findings {
        guard let module = file.module, file.isSwift, Modules.isPure(module) else { return [] }
        return Modules.imports(of: file).compactMap { line, imported in
            let isHelper = Modules.pureHelpers.contains(imported)
            guard !isHelper, !Modules.isPure(imported) else { return nil }
            return (line, "\(module) is pure and imports \(imported)")
        }
    }

    private static func outsideImportViolations(_ file: SourceFile) -> Findings {
        guard let module = file.module, file.isSwift, !Modules.isPure(module) else { return [] }
        return Modules.imports(of: file).compactMap { line, imported in
            let isListed = Modules.outsideImports[module]?.contains(imported) ?? false
            guard Modules.ranks[imported] == nil, !isListed else { return nil }
            return (line, "\(module) imports \(imported), which Modules.swift does not list for it")
        }
    }

    private static func words(_ words: [String], inPureModule file: SourceFile) -> Findings {
        guard let module = file.module, file.isSwift, Modules.isPure(module) else { return [] }
        return findings(file.codeLines) { line in
            words.first { containsWord($0, in: line) }.map { "\(module) is pure and uses \($0)" }
        }
    }

    private static func randomViolations(_ file: SourceFile) -> Findings {
        guard let module = file.module, file.isSwift, Modules.isPure(module) else { return [] }
        let calls = [".random(", ".shuffled(", ".shuffle(", ".randomElement("]
        return findings(file.codeLines) { line in
            if containsWord("SystemRandomNumberGenerator", in: line) {
                return "\(module) is pure and uses the system's random numbers"
            }
            let call = calls.first { line.containsBytes(of: $0) && !line.contains("using:") }
            return call.map { "\(module) is pure: \($0)) needs `using:` on the same line" }
        }
    }

    private static func leftoverViolations(_ file: SourceFile) -> Findings {
        // Put together here, so that this file does not break its own rule.
        let markers = ["TO" + "DO", "FIX" + "ME"]
        return findings(file.lines) { line in
            markers.first { containsWord($0, in: line) }.map { "\($0): do it, or file it" }
        }
    }

    private static func concurrencyViolations(_ file: SourceFile) -> Findings {
        guard file.isSwift, let module = file.module else { return [] }
        let escapes = ["@unchecked Sendable", "nonisolated(unsafe)"]
        return findings(file.codeLines) { line, index in
            guard let escape = escapes.first(where: { line.containsBytes(of: $0) }) else {
                return nil
            }
            guard Modules.haveThreads.contains(module) else {
                return "\(escape) in a module without threads of its own"
            }
            let above = index > 0 ? file.lines[index - 1].drop { $0 == " " } : ""
            return above.hasPrefix("//") ? nil : "\(escape) without a comment above that says why"
        }
    }

    /// Finds locks in files that cannot see the node's `FutexMutex`.
    private static func lockViolations(_ file: SourceFile) -> Findings {
        let nodeModules = ["CacheNode", "NodeControl", "NodeMemory", "NodeViews"]
        guard file.isSwift, let module = file.module, nodeModules.contains(module),
            !file.text.contains("import NodeTransport\n")
        else { return [] }
        return findings(file.codeLines) { line in
            containsWord("Mutex", in: line) || line.contains(".withLock")
                ? "a file that uses a lock must import NodeTransport" : nil
        }
    }

    private static func flagViolations(_ file: SourceFile) -> Findings {
        guard file.path.split(separator: "/").last == "Package.swift" else { return [] }
        let flags = ["unsafe" + "Flags", "-Ounchecked"]
        // These only choose which modules are optimised, so that the tests compile in minutes.
        let harmless = [#""-Onone""#, #""-Xfrontend", "-O", "-Xfrontend", "-enable-default-cmo""#]
        return findings(file.lines) { line in
            let rest = harmless.reduce(String(line)) {
                $0.replacing("unsafe" + "Flags([\($1)])", with: "")
            }
            return flags.first { rest.contains($0) }.map { "\($0) in a package manifest" }
        }
    }

    private static func denseViolations(_ file: SourceFile) -> Findings {
        guard file.isSwift, file.module == "Routing" || file.module == "DataPlane" else {
            return []
        }
        let forms = [
            (".nanoseconds -", "subtract the instants, which gives an Interval"),
            (".nanoseconds &-", "subtract the instants, which gives an Interval"),
            ("inout Bool?", "give the three states an enum"),
        ]
        return findings(file.codeLines) { line in
            forms.first { line.containsBytes(of: $0.0) }.map { "\($0.0): \($0.1)" }
        }
    }

    private static func lengthViolations(_ file: SourceFile) -> Findings {
        // A text that ends with a line end has an empty last element.
        let count = file.lines.last == "" ? file.lines.count - 1 : file.lines.count
        guard file.isSwift, count > lineLimit else { return [] }
        return [(count, "\(count) lines, at most \(lineLimit)")]
    }

    private static func widthViolations(_ file: SourceFile) -> Findings {
        guard file.isSwift else { return [] }
        return findings(file.lines) { line in
            line.count > columnLimit ? "\(line.count) columns, at most \(columnLimit)" : nil
        }
    }

    private static func clauseViolations(_ file: SourceFile) -> Findings {
        guard file.isSwift else { return [] }
        var isInside = false
        return findings(file.lines) { line in
            let text = line.drop { $0 == " " }
            defer { isInside = text.hasPrefix("///") }
            guard !isInside, text.hasPrefix("/// ") else { return nil }
            var rest = text.dropFirst(4)
            if let preposition = prepositions.first(where: { rest.hasPrefix($0 + " ") }) {
                rest = rest.dropFirst(preposition.count + 1)
                rest = (rest.prefix(1).uppercased() + rest.dropFirst())[...]
            }
            let word = rest.prefix { $0.isLetter }
            guard clauseWords.contains(word) else { return nil }
            return "begins with \"\(word)\": begin with a verb or the thing's name"
        }
    }

    private static func outsideViolations(_ file: SourceFile) -> Findings {
        let places = [".." + "/shared", "/wo" + "rk/"]
        return findings(file.lines) { line in
            places.first { line.containsBytes(of: $0) }.map {
                "refers to \($0), outside the repository"
            }
        }
    }

    private static func findings(
        _ lines: [String], _ why: (_ line: String) -> String?
    ) -> Findings {
        findings(lines) { line, _ in why(line) }
    }

    private static func findings(
        _ lines: [String], _ why: (_ line: String, _ index: Int) -> String?
    ) -> Findings {
        lines.enumerated().compactMap { index, line in
            why(line, index).map { (index + 1, $0) }
        }
    }

    /// Returns true if `line` contains `word` as a whole name, and not as part of a longer one.
    static func containsWord(_ word: String, in line: String) -> Bool {
        guard line.containsBytes(of: word) else { return false }
        return line.ranges(of: word).contains { range in
            let before = line[..<range.lowerBound].last
            let after = line[range.upperBound...].first
            let endsOpen = word.last.map { !isNamePart($0) } ?? true
            return !isNamePart(before) && (endsOpen || !isNamePart(after))
        }
    }

    private static func isNamePart(_ character: Character?) -> Bool {
        guard let character else { return false }
        return character.isLetter || character.isNumber || character == "_"
    }
}
