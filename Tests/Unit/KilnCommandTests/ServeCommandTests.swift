import ArgumentParser
import CacheNode
import NodeControl
import NodeTransport
import NodeViews
import TLS
import Testing
@testable import kiln

@Suite struct ServeCommandTests {
    /// The configuration that a command line gives on a machine with two cores.
    private func configuration(_ line: String) throws -> NodeConfiguration {
        try configuration(words: ["serve"] + line.split(separator: " ").map(String.init))
    }

    private func configuration(words: [String]) throws -> NodeConfiguration {
        let command = try Kiln.parseAsRoot(ServeArguments.rewriting(words))
        return try #require(command as? ServeCommand).nodeConfiguration(cores: 2)
    }

    struct Case: Sendable, CustomTestStringConvertible {
        var line: String
        var change: @Sendable (inout NodeConfiguration) -> Void
        var testDescription: String { line }

        init(_ line: String, _ change: @escaping @Sendable (inout NodeConfiguration) -> Void) {
            self.line = line
            self.change = change
        }
    }

    static let network: [Case] = [
        Case("") { _ in },
        Case("-p 0") { $0.port = 0 },
        Case("-p11300") { $0.port = 11300 },
        Case("--port 11300") { $0.port = 11300 },
        Case("--port=11300") { $0.port = 11300 },
        Case("-p -1") { $0.port = -1 },
        Case("-l a -l a,a:11211") { $0.listen = [ListenAddress(host: "a")] },
        Case("-l a:0 -l a:0") { $0.listen = Array(repeating: .init(host: "a", port: 0), count: 2) },
        Case("-l 0.0.0.0") { $0.listen = [ListenAddress(host: "0.0.0.0")] },
        Case("-l 127.0.0.1,[::1]:12 --listen localhost:0 -l ::") {
            $0.listen = [
                ListenAddress(host: "127.0.0.1"), ListenAddress(host: "::1", port: 12),
                ListenAddress(host: "localhost", port: 0), ListenAddress(host: "::"),
            ]
        },
        Case("-l proto[ascii]:tag[a]:127.0.0.1;tag_b_:proto[negotiating]:[::1]:5") {
            $0.listen = [
                ListenAddress(host: "127.0.0.1"), ListenAddress(host: "::1", port: 5),
            ]
            $0.listen[0].spoken = .ascii
            $0.listen[1].spoken = .auto
            $0.ignoredOptions = ["-l tag[a]", "-l tag[b]"]
        },
        Case("-l tag1:5,proto.example.com,mtls.example.com:6") {
            $0.listen = [
                ListenAddress(host: "tag1", port: 5), ListenAddress(host: "proto.example.com"),
                ListenAddress(host: "mtls.example.com", port: 6),
            ]
        },
        Case("-B ascii") { $0.clientProtocol = .ascii },
        Case("--protocol=auto") { _ in },
        Case("-s /tmp/k.sock -a 770") {
            $0.unixSocketPath = "/tmp/k.sock"
            $0.unixSocketMask = 0o770
            $0.listen = []
        },
        Case("--unix-socket=/tmp/k.sock --unix-mask=0700") {
            $0.unixSocketPath = "/tmp/k.sock"
            $0.listen = []
        },
        Case("-b 4096") { $0.backlog = 4096 },
        Case("--listen-backlog 4096") { $0.backlog = 4096 },
        Case("--ports-file /tmp/ports") { $0.portsFile = "/tmp/ports" },
        Case("--http-host a --http-host=b") { $0.httpHosts = ["a", "b"] },
        Case("--http-listen off") { $0.http = .off },
        Case("--http-listen :0") { $0.http = .address(ListenAddress(host: "127.0.0.1", port: 0)) },
        Case("--http-listen=[::]:80") { $0.http = .address(ListenAddress(host: "::", port: 80)) },
        Case("--hot-keys off") { $0.hotKeys = .off },
        Case("--hot-keys=observe --redact-keys") {
            $0.hotKeys = .observe
            $0.redactsKeys = true
        },
        Case("--hot-keys-policy a=b=never --hot-keys-policy=%20%FF=always") {
            $0.hotKeyRules = [
                HotKeyRule(prefix: Array("a=b".utf8), policy: .never),
                HotKeyRule(prefix: [0x20, 0xFF], policy: .always),
            ]
        },
        Case("--hot-keys-policy =auto") {
            $0.hotKeyRules = [HotKeyRule(prefix: [], policy: .auto)]
        },
        Case("-U 0") { _ in },
        Case("-U0") { _ in },
    ]

    static let limits: [Case] = [
        Case("-m 1024") { $0.memoryLimitBytes = 1 << 30 },
        Case("-m1024") { $0.memoryLimitBytes = 1 << 30 },
        Case("--memory-limit=100") { $0.memoryLimitBytes = 100 << 20 },
        Case("--save-to /a --save-timeout 30 -e systemd") {
            ($0.saveFile, $0.saveTimeoutSeconds, $0.memoryFile) = ("/a", 30, "systemd")
        },
        Case("-I 4m") { $0.itemSizeLimitBytes = 4 << 20 },
        Case("-I512K") { $0.itemSizeLimitBytes = 512 << 10 },
        Case("--max-item-size 2000000") { $0.itemSizeLimitBytes = 2_000_000 },
        Case("-c 10 -t 4 -R 100") {
            $0.connectionLimit = 10
            $0.threads = 4
            $0.requestsPerEvent = 100
        },
        Case("--conn-limit 10 --threads 4 --max-reqs-per-event 100") {
            $0.connectionLimit = 10
            $0.threads = 4
            $0.requestsPerEvent = 100
        },
        Case("-M") { $0.evicts = false },
        Case("--disable-evictions") { $0.evicts = false },
        Case("--conns-per-address 50") { $0.connectionsPerAddress = 50 },
        Case("--idle-timeout 30") { $0.idleTimeoutSeconds = 30 },
        Case("-o idle_timeout=31") { $0.idleTimeoutSeconds = 31 },
    ]

    static let others: [Case] = [
        Case("-v") { $0.verbosity = 1 },
        Case("-vv") { $0.verbosity = 2 },
        Case("-v -vv") { $0.verbosity = 3 },
        Case("-vvvvv") { $0.verbosity = 3 },
        Case("--verbose") { $0.verbosity = 1 },
        Case("-vvAp11300") {
            $0.verbosity = 2
            $0.allowsShutdown = true
            $0.port = 11300
        },
        Case("-vvAp 11300") {
            $0.verbosity = 2
            $0.allowsShutdown = true
            $0.port = 11300
        },
        Case("-A -F -X -W") {
            $0.allowsShutdown = true
            $0.enabled.flushAll = false
            $0.enabled.dumps = false
            $0.enabled.watch = false
        },
        Case("--enable-shutdown --disable-flush-all --disable-dumping --disable-watching") {
            $0.allowsShutdown = true
            $0.enabled.flushAll = false
            $0.enabled.dumps = false
            $0.enabled.watch = false
        },
        Case("--flash /a:b:2T -o ext_path=/c:1g:compact,ext_path=/d:1") {
            $0.flash = FlashSettings(argument: "/a:b:2048g")
            $0.ignoredOptions = [
                "-o ext_path=/d:1 (\(FlashSettings.rule))",
                "-o ext_path=/c (a node has one flash file)",
            ]
        },
        Case("--flash /a:1g -o ext_item_size=0") {
            $0.flash = FlashSettings(argument: "/a:1g")
            $0.flash?.minValueBytes = 32
        },
        Case("--flash-min-size 100 -o ext_item_size=200 -o ext_path=/a:1g") {
            $0.flash = FlashSettings(argument: "/a:1g")
            $0.flash?.isRequired = false
            $0.flash?.minValueBytes = 100
        },
        Case("-o ext_item_size=1k") {
            $0.ignoredOptions = ["-o ext_item_size=1k (it must be a number of bytes)"]
        },
        Case("--disable-watch") { $0.enabled.watch = false },
        Case("-P /tmp/pid -u nobody") {
            $0.pidFile = "/tmp/pid"
            $0.user = "nobody"
        },
        Case("--pidfile=/tmp/pid --user=nobody") {
            $0.pidFile = "/tmp/pid"
            $0.user = "nobody"
        },
        Case("-d -k -C -L -n 48 -f 1.25 -o modern,idle_timeout=5,hash_algorithm=xxh3") {
            $0.idleTimeoutSeconds = 5
            $0.ignoredOptions = [
                "-d", "-k", "-C", "-L", "-n 48", "-f 1.25", "-o modern", "-o hash_algorithm=xxh3",
            ]
        },
        Case("--tls-cert a --tls-key b --tls-ca c --tls-min-version 1.3 -l notls:::1") {
            $0.tls = TLSSettings(certificate: "a", key: "b", authorities: "c")
            $0.tls?.clientCheck = .require
            $0.tls?.minimum = .tls13
            $0.listen = [ListenAddress(host: "::1", isPlain: true)]
        },
        Case("-Z -o ssl_chain_cert=a,ssl_key=b,ssl_ca_cert=c,ssl_verify_mode=1,ssl_wbuf_size=16") {
            $0.tls = TLSSettings(certificate: "a", key: "b", authorities: "c")
            $0.tls?.clientCheck = .request
            $0.ignoredOptions = ["-o ssl_wbuf_size=16"]
        },
        Case("-Z -o ssl_min_version=3,ssl_keyformat=1 -l btls:a,mtls:tag_b_:c,notls:d") {
            $0.tls = TLSSettings()
            $0.tls?.minimum = .tls13
            $0.listen = [
                ListenAddress(host: "a"), ListenAddress(host: "c"),
                ListenAddress(host: "d", isPlain: true),
            ]
            $0.listen[0].clientCheck = TLSSettings.ClientCheck.none
            $0.listen[1].clientCheck = .require
            $0.ignoredOptions = ["-l tag[b]"]
        },
        Case("-r -D / -N 2 -e /dev/shm/a -o track_sizes,ext_path=/a:1G,idle_timeot=5") {
            $0.leavesCoreDumps = true
            $0.prefixDelimiter = UInt8(ascii: "/")
            $0.tracksSizes = true
            $0.flash = FlashSettings(argument: "/a:1024m")
            $0.flash?.isRequired = false
            $0.memoryFile = "/dev/shm/a"
            $0.ignoredOptions = [
                "-N 2",
                "-o idle_timeot=5 (memcached has no such option; did you mean idle_timeout?)",
            ]
        },
        Case("-o ssl_chain_cert=a") { $0.ignoredOptions = ["-o ssl_chain_cert"] },
        Case("-kCdL") { $0.ignoredOptions = ["-d", "-k", "-C", "-L"] },
    ]

    @Test(arguments: network + limits + others)
    func aCommandLineBecomesAConfiguration(_ testCase: Case) throws {
        var expected = NodeConfiguration(cores: 2)
        testCase.change(&expected)
        #expect(try configuration(testCase.line) == expected)
    }

    @Test(arguments: [
        "-U 11211", "-U", "-p x", "-p", "-Q", "--no-such", "extra", "-m 2g", "-m -5", "-I 1g",
        "-I x", "-a 9", "-l ,", "-l [::1", "-l a:b", "-l a:65536", "-o idle_timeout=x",
        "-o idle_timeout", "-m 99999999999999", "--ports-file", "-S", "--tls-verify no",
        "-o ssl_verify_mode=9", "-o ssl_min_version=tlsv1.1", "-o ssl_min_version=1",
        "-o ssl_keyformat=2", "-o ssl_key=", "-B none", "-D ab", "-N 0", "-l tag_a:b",
        "-l tag[123456789]:a", "-l proto[proxy]:a", "-l proto[ascii", "-l :5", "-l notls:",
        "--http-listen on", "--http-listen 80", "--http-listen",
        "--peer-tls-mode off", "--peer-tls-mode off --peer-tls-cert a --peer-tls-ca b",
    ])
    func anythingElseIsAUsageError(_ line: String) throws {
        var code: ExitCode?
        do { _ = try configuration(line) } catch { code = ServeCommand.exitCode(for: error) }
        #expect(code == ExitCode(64), "\(line)")
    }

    @Test(arguments: ["512", "512m", "512M", "512MB", "512Mi", "512MiB"])
    func theMemoryLimitMayNameItsUnit(_ size: String) throws {
        #expect(try configuration("-m \(size)").memoryLimitBytes == 512 << 20)
    }

    static let proofs: [(String, PeerTLSSettings.Proof?)] = [
        ("--node-name a", nil), ("--cluster-key-file a", .clusterKey),
        ("--cluster-key-file a --peer-tls-mode prefer", .clusterKey),
        ("--cluster-key-file a --peer-tls-mode off", nil),
        ("--peer-tls-cert a --peer-tls-ca b", .certificates),
        ("--cluster-key-file a --peer-tls-cert a --peer-tls-ca b", .certificates),
    ]

    @Test(arguments: proofs)
    func linksAreEncryptedByWhatThereIs(_ line: String, _ proof: PeerTLSSettings.Proof?) throws {
        #expect(try configuration(line).cluster?.linkProof == proof)
    }

    @Test(arguments: [
        ("-V", Build.version), ("--version", Build.version),
        ("-h", "memcached's options"), ("-vh", "memcached's options"), ("-i", "Apache License"),
    ])
    func asksForTextAreCleanExits(_ line: String, _ text: String) throws {
        var caught: (any Error)?
        do {
            var command = try Kiln.parseAsRoot(ServeArguments.rewriting(["serve", line]))
            try command.run()
        } catch { caught = error }
        let error = try #require(caught)
        #expect(ServeCommand.exitCode(for: error) == .success)
        #expect(Kiln.fullMessage(for: error).contains(text))
    }

    /// The arguments that Loki's and Mimir's charts pass to the memcached image.
    static let charts = [
        ["-m 8192", "--extended=modern,track_sizes", "-I 5m", "-c 16384", "-v", "-u 11211"],
        ["-m 8192", "-o", "modern", "-I 5m", "-c 16384", "-v", "-u 11211", "-D /", "--insecure "],
    ]

    @Test(arguments: charts.indices)
    func anOptionAndItsValueMayBeOneWord(_ index: Int) throws {
        let node = try configuration(words: Self.charts[index])
        #expect(node.memoryLimitBytes == 8 << 30 && node.itemSizeLimitBytes == 5 << 20)
        #expect(node.connectionLimit == 16384 && node.verbosity == 1 && node.user == "11211")
        #expect(node.ignoredOptions == ["-o modern"])
        #expect(node.tracksSizes == (index == 0) && node.isInsecure == (index == 1))
    }

    @Test(arguments: [
        (["-m", " 64 "], ["--memory-limit=64"]),
        (["-v ", "-m  64"], ["--verbose", "--memory-limit=64"]),
        (["--memory-limit 64"], ["--memory-limit=64"]), (["--threads", "2"], ["--threads=2"]),
        (["--insecure true"], ["--insecure"]), (["--insecure=false"], ["--insecure=false"]),
        (["-m "], ["--memory-limit="]), (["-v x"], ["--verbose", "- x"]),
        (["--config=/a b"], ["--config=/a b"]), (["-P/a b"], ["--pidfile=/a b"]),
        (["-P", " a"], ["--pidfile= a"]), (["-P  a"], ["--pidfile=a"]),
        (["--napi_ids", "1"], ["--napi-ids=1"]), (["--", "-m 1"], ["--", "-m 1"]),
        (["--typo", "--help"], ["--typo", "--help"]),
    ])
    func spacesStandBetweenOptionAndValue(_ words: [String], _ rewritten: [String]) {
        #expect(ServeArguments.rewriting(["serve"] + words) == ["serve"] + rewritten)
    }

    @Test func memcachedMeansServe() {
        let port = ["serve", "--port=5"]
        for words in [["serve", "-p5"], ["memcached", "-p", "5"], ["-p 5"], ["--port", "5"]] {
            #expect(ServeArguments.rewriting(words, program: "/kiln") == port)
        }
        for program in ["memcached", "/usr/local/bin/memcached"] {
            #expect(ServeArguments.rewriting(["-p5"], program: program) == port)
            #expect(ServeArguments.rewriting([], program: program) == ["serve"])
            #expect(ServeArguments.rewriting(["-h"], program: program) == ["serve", "--help"])
        }
        #expect(ServeArguments.rewriting(["-Z", "-x"]) == ["serve", "--enable-ssl", "-x"])
    }

    @Test(arguments: [
        [], ["get", "-o", "json", "-pkey"], ["-h"], ["-hv"], ["-help"], ["--help"], ["--version"],
        ["--help-hidden"], ["--generate-completion-script", "bash"], ["--experimental-dump-help"],
        ["---completion", "get"], ["--", "-p5"], ["-"],
    ])
    func otherCommandsKeepTheirArguments(_ words: [String]) {
        #expect(ServeArguments.rewriting(words, program: "/usr/bin/kiln") == words)
    }

    @Test(arguments: [
        ("-m 64x", "-m 64x: it must be a whole number from 1 through 4194304, in MiB"),
        ("--threads=many", "-t many: it must be a whole number from 1 through 64"),
        ("-v -I 1g", "-I 1g: it must be a size from 1k through 1024m"),
        ("-l a:b", "-l a:b: the port of a:b must be a number from 0 through 65535"),
        ("-o modern,ssl_min_version=0", "ssl_min_version must be 2 (TLS 1.2) or 3 (TLS 1.3)"),
        ("--hot-keys maybe", "--hot-keys maybe: it must be one of: off, observe, on"),
        ("--hot-keys-policy a", "--hot-keys-policy a: it must be a prefix"),
        ("--fill-wait a", "--fill-wait a: it must be a prefix"), ("-U 5", "-U 5 asks for UDP"),
        ("--join a:b", "--join a:b: it must be HOST:PORT"),
    ])
    func aWrongValueIsNamedWithWhatIsRight(_ line: String, _ text: String) throws {
        let words = ["serve"] + line.split(separator: " ").map(String.init)
        let mistake = ServeSettings.mistake(in: ServeArguments.rewriting(words))
        #expect(try #require(mistake).contains(text))
    }

    @Test func severalOptionsInOneWordAreToldApart() throws {
        let words = ServeArguments.rewriting(["-m 64 -c 10"])
        #expect(try #require(ServeSettings.mistake(in: words)).contains("as a separate argument"))
        #expect(ServeSettings.mistake(in: ["serve", "--port=5", "--cluster-key-file=a"]) == nil)
    }
}
