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

    @Test func typesAreSmall() {
        #expect(TypeSizes.violations(in: Repository.files) == [])
    }

    @Test func aTypeIsCountedWithItsExtensions() {
        func file(_ head: String, lines: Int) -> SourceFile {
            let body = String(repeating: "    func f() {}\n", count: lines - 2)
            return SourceFile(
                path: "Sources/Core/Routing/A.swift", text: "\(head) {\n\(body)}\nlet x = 1")
        }
        let files = [
            file("public struct A: ~Copyable", lines: 400), file("extension A", lines: 400),
        ]
        #expect(TypeSizes.violations(in: files + [file("enum B", lines: 800)]) == [])
        let more = TypeSizes.violations(in: files + [file("extension A", lines: 2)])
        #expect(more == ["Routing.A: 802 lines, at most 800"])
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
