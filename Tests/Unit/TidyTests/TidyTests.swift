import Testing

@Suite struct TidyTests {
    @Test(arguments: Rule.allCases)
    func holdsInEveryFile(_ rule: Rule) {
        for violation in Repository.files.flatMap(rule.violations) {
            Issue.record("\(violation)")
        }
    }

    @Test(arguments: Rule.allCases)
    func findsEveryPlantedViolation(_ rule: Rule) {
        #expect(!rule.planted.isEmpty)
        for file in rule.planted {
            #expect(!rule.violations(in: file).isEmpty, "blind to: \(file.text.prefix(80))")
        }
    }

    @Test(arguments: Rule.allCases)
    func staysSilentOnCleanSamples(_ rule: Rule) {
        #expect(!rule.clean.isEmpty)
        for file in rule.clean { #expect(rule.violations(in: file) == []) }
    }

    @Test func violationsNameTheirLine() {
        let file = SourceFile(
            path: "Sources/Core/Storage/A.swift",
            text: "/* a\n */\nlet s = \"\"\"\n  x\n  \"\"\"\nprint(1)")
        let violations = Rule.pureModulesPrintNothing.violations(in: file)
        #expect(violations == ["Sources/Core/Storage/A.swift:6: Storage is pure and uses print("])
    }

    /// `MigrationRules` is pure too, but belongs to a tool.
    @Test func coreHasThePureModulesOfANode() {
        let core = Repository.files.filter { $0.path.hasPrefix("Sources/Core/") }
        let pure = Modules.ranks.keys.filter { Modules.isPure($0) && $0 != "MigrationRules" }
        #expect(Set(core.compactMap(\.module)) == Set(pure))
    }

    @Test func theMapListsEveryReasonToWait() throws {
        func lines(_ name: String) throws -> [String] {
            try #require(Repository.files.first { $0.path.hasSuffix(name) }).lines
        }
        let cases = try lines("/WaitReason.swift").filter { $0.hasPrefix("    case ") }
        let rows = try lines("/waiting.md").drop { !$0.hasPrefix("| reason |") }.dropFirst(2)
        let listed = rows.prefix { !$0.isEmpty }.map { $0.split(separator: "`")[1] }
        #expect(listed == cases.map { $0.dropFirst("    case ".count) } && listed.count > 10)
    }

    @Test func onlyTheExecutorParksOrFailsAForwardedRequest() {
        let files = Repository.files.filter { file in
            file.path.hasPrefix("Sources/Core/Routing/")
                && file.codeLines.contains {
                    $0.contains("responder.park(") || $0.contains(".fail(")
                }
        }
        #expect(files.map(\.path) == ["Sources/Core/Routing/Recovery/Forwarder+Recovery.swift"])
    }

    @Test func typesAreSmall() {
        #expect(TypeSizes.violations(in: Repository.files) == [])
    }

    @Test func onlyStoredPropertiesCount() {
        func violations(_ count: Int, larger: [String: Int] = [:]) -> [String] {
            let text = """
                public struct A: ~Copyable {
                    static let limit = 1
                    var (a, b): (Int, Int) = (0, 0)
                    var sum: Int { a + b }
                    func f() {
                        let local = 1
                    }
                \(String(repeating: "    private(set) var c = [1, 2]\n", count: count - 2))}
                """
            let file = SourceFile(path: "Sources/Core/Routing/A.swift", text: text)
            return TypeSizes.violations(in: [file], larger: larger)
        }
        #expect(violations(20) == [] && violations(30, larger: ["Routing.A": 30]) == [])
        #expect(violations(21) == ["Routing.A: 21 stored properties, but its limit is 20"])
        #expect(violations(29, larger: ["Routing.A": 30]).count == 1)
    }

    /// A scan that reads nothing would find nothing wrong.
    @Test func theScanSeesTheRepository() {
        let paths = Set(Repository.files.map(\.path))
        for path in [
            "Package.swift", "Sources/Tools/kiln/Kiln.swift",
            "Tests/Unit/TidyTests/TidyTests.swift",
        ] {
            #expect(paths.contains(path), "\(path) was not read from \(Repository.root)")
        }
        let modules = Set(Repository.files.compactMap(\.module))
        #expect(modules == Set(Modules.ranks.keys), "a module has no files, or is not in the table")
        #expect(paths.allSatisfy { !$0.hasPrefix(".build") && !$0.hasPrefix(".git/") })
    }
}
