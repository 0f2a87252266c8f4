import ArgumentParser
import CacheNode
import NodeControl
import Testing
import TextFiles
@testable import kiln

@Suite struct ServeSettingsTests {
    /// Further arguments for options that have no meaning alone.
    private static let company = [
        "peer-tls-mode": ["--peer-tls-cert=a", "--peer-tls-ca=b"],
        "failover": ["--bootstrap-expect=1"],
    ]

    @Test func theHelpTellsTrueDefaults() throws {
        var checked = 0
        for option in ServeOption.all {
            // A default of several words is a description, not a value.
            guard let text = option.defaultText, !text.contains(" ") else { continue }
            let company = Self.company[option.name] ?? []
            let untouched = try ServeCommand.parse(company).nodeConfiguration(cores: 2)
            var node = try ServeCommand.parse(company + ["--\(option.name)=\(text)"])
                .nodeConfiguration(cores: 2)
            // This list only records which options were given; their values are in `ring`.
            node.cluster?.foundingOptions = []
            // Any cluster option enables cluster mode, which has its own defaults.
            if untouched.cluster == nil, node.cluster == ClusterConfiguration() {
                node.cluster = nil
            }
            #expect(
                node.withGivenLimits == untouched.withGivenLimits,
                "--\(option.name) is said to be \(text) by default")
            checked += 1
        }
        #expect(checked > 10)
    }

    @Test func theRewritingKnowsWhichOptionsTakeValues() {
        for option in ServeOption.all {
            let isFlag = option.kind == .flag || option.kind == .count
            #expect(ServeArguments.flags.contains(option.name) == isFlag, "\(option.name)")
        }
    }

    @Test(arguments: [
        ("port = 70000", "1: port = 70000: -p is 70000; it must be from 0 through 65535"),
        ("\n\nthreads = x", "3: threads = x: it must be a whole number from 1 through 64"),
        ("memory_limt = 1", "1: there is no option memory_limt; did you mean memory-limit?"),
        ("m = 1", "1: there is no option m; did you mean memory-limit?"),
        ("xyzzy = 1", "1: there is no option xyzzy; `kiln config print` lists all"),
        ("config = a", "1: there is no option config"),
        ("-m 64", "1: a line must be `name = value`"), ("port", "1: a line must be `name = value`"),
        ("hot-keys = maybe", "1: hot-keys = maybe: it must be one of: off, observe, on"),
        ("redact-keys = perhaps", "1: redact-keys = perhaps: it must be true or false"),
        ("verbose = 4", "1: verbose = 4: it must be 0, 1, 2 or 3"),
        ("listen = a:b", "1: listen = a:b: the port of a:b must be a number"),
        (
            "memory-limit = 64g",
            "1: memory-limit = 64g: it must be a whole number from 1 through 4194304"
        ),
        ("zone = \"a", "1: zone: the closing quotation mark is missing"),
        ("zone = 'a' 'b'", "1: zone: only a comment may follow"),
        ("backup = 'a*','b*'", "1: backup: separate the values with spaces"),
        ("backup = 'a*' 'b*", "1: backup: the closing quotation mark is missing"),
        ("port = 1\nport = 2", "2: port is already set on line 1"),
    ])
    func aMistakeIsNamedWithItsLine(_ text: String, _ expected: String) throws {
        let file = ConfigurationFile(path: "f", text: try TextFile(Array(text.utf8)))
        let settings = ServeSettings(file: file)
        let problem = try #require(settings.problems.first)
        #expect(settings.problems.count == 1)
        #expect(problem.description.hasPrefix("f:\(expected)"), "\(problem)")
    }

    @Test(arguments: [
        ("zone=a", "a"), ("zone = a b  # c", "a b"), ("zone = a#b", "a#b"),
        ("  zone = \"a # b\" # c", "a # b"), ("zone = 'a\"'", "a\""), ("# x\r\nzone = é\r\n", "é"),
        ("zone = \u{201C}a b\u{201D} # c", "a b"),
    ])
    func valuesAreReadAsWritten(_ text: String, _ value: String) throws {
        let file = ConfigurationFile(path: "f", text: try TextFile(Array(text.utf8)))
        let settings = ServeSettings(file: file)
        #expect(settings.problems.isEmpty)
        #expect(settings.settings["zone"]?.values == [value])
    }

    @Test func eachValueOfAListMayBeQuoted() throws {
        let text = try TextFile(Array("backup = 'a:*' \"b:*\" c:* # d".utf8))
        let settings = ServeSettings(file: ConfigurationFile(path: "f", text: text))
        #expect(settings.settings["backup"]?.values == ["a:*", "b:*", "c:*"])
    }

    @Test func aMemcachedFileIsTranslated() {
        let lines = ["-d", "logfile /a", "-v", "-v # more", "-m 1", "-m2 -M", "-l a", "-l b", "-Q"]
        let expected = [
            "verbose = 2", "memory-limit = 2", "disable-evictions = true", "listen = a",
            "listen = b", "# logfile: Kiln logs to standard error",
            "# daemon = true: Kiln stays in the foreground", "# -Q: Kiln has no such setting",
            "# listen: other machines need auth-file, or insecure on a trusted network",
        ]
        #expect(MemcachedFile.translation(of: lines) == expected)
        #expect(MemcachedFile.translation(of: ["-m 1"])?.last?.hasPrefix("# listen: ") == true)
        #expect(MemcachedFile.translation(of: ["-m 1", "port = 1"]) == nil)
        let key = String(repeating: "5f", count: 32)
        #expect(MemcachedFile.translation(of: ["--cluster-key-file \(key)"]) == nil)
    }

    @Test func variablesOfOthersAreLeftAloneAndSlipsAreTold() {
        let settings = ServeSettings(
            arguments: [],
            environment: [
                "KILN_BINARY": "x", "KILN_SEED": "1", "KILN_ZONE": "", "KILN_MEMORY_LIMITS": "1",
                "HOME": "/",
            ])
        #expect(settings.settings.isEmpty && settings.problems.isEmpty)
        #expect(settings.warnings.count == 1)
        #expect(settings.warnings.first?.hasSuffix("did you mean KILN_MEMORY_LIMIT?") == true)
    }

    @Test func whatKubernetesSetsIsExplained() throws {
        let settings = ServeSettings(
            arguments: [], environment: ["KILN_PORT": "tcp://10.0.0.1:11211"])
        #expect(try #require(settings.problems.first).text.contains("enableServiceLinks"))
    }
}

extension NodeConfiguration {
    /// The same values, without the record of whether `-c` and `-I` were given.
    fileprivate var withGivenLimits: Self {
        var node = self
        (node.connectionLimit, node.itemSizeLimitBytes) = (connectionLimit, itemSizeLimitBytes)
        node.idleTimeoutSeconds = idleTimeoutSeconds ?? 0
        return node
    }
}
