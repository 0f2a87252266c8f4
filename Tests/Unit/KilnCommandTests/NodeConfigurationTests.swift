import CacheNode
import NodeControl
import NodeTransport
import NodeViews
import TLS
import Testing

@Suite struct NodeConfigurationTests {
    @Test(arguments: [(0, 1), (1, 1), (2, 2), (4, 4), (64, 4)])
    func loopsFollowTheCores(_ cores: Int, _ threads: Int) throws {
        let configuration = NodeConfiguration(cores: cores)
        #expect(configuration.threads == threads)
        try configuration.validate()
    }

    @Test func theDefaultsFaceNoNetwork() {
        #expect(NodeConfiguration(cores: 1).listen == [ListenAddress(host: "127.0.0.1")])
        #expect(!NodeConfiguration(cores: 1).allowsShutdown)
    }

    typealias Change = @Sendable (inout NodeConfiguration) -> Void

    static let edges: [(String, Change, isLegal: Bool)] = [
        ("-p", { $0.port = 0 }, true), ("-p", { $0.port = 65535 }, true),
        ("-p", { $0.port = -1 }, false), ("-p", { $0.port = 65536 }, false),
        ("-p", { $0.listen = [ListenAddress(host: "a", port: 70000)] }, false),
        ("-t", { $0.threads = 1 }, true), ("-t", { $0.threads = 64 }, true),
        ("-t", { $0.threads = 0 }, false), ("-t", { $0.threads = 65 }, false),
        ("-c", { $0.connectionLimit = 1 }, true), ("-c", { $0.connectionLimit = 0 }, false),
        ("-c", { $0.connectionLimit = 1_048_577 }, false),
        ("-m", { $0.memoryLimitBytes = 2 << 20 }, true),
        ("-m", { $0.memoryLimitBytes = 0 }, false),
        ("-I", { $0.itemSizeLimitBytes = 32 << 20 }, true),
        ("-I", { $0.itemSizeLimitBytes = 32 << 20 + 1 }, false),
        ("-I", { $0.itemSizeLimitBytes = 1023 }, false),
        ("-b", { $0.backlog = 0 }, false), ("-R", { $0.requestsPerEvent = 0 }, false),
        ("-a", { $0.unixSocketMask = 0o1000 }, false),
        ("--conns-per-address", { $0.connectionsPerAddress = -1 }, false),
        ("--idle-timeout", { $0.idleTimeoutSeconds = -1 }, false),
        ("-l", { $0.listen = [] }, false),
        ("-l", { $0.listen[0].clientCheck = .require }, false),
        ("-l", { $0.listen[0].spoken = .binary }, true),
        ("-B", { $0.clientProtocol = .binary }, true),
        ("--hot-keys-policy", { $0.hotKeyRules = rules(64) }, true),
        ("--hot-keys-policy", { $0.hotKeyRules = rules(65) }, false),
        ("--hot-keys-policy", { $0.hotKeyRules = rules(2) + rules(1) }, false),
        ("-s", { $0.unixSocketPath = String(repeating: "x", count: 107) }, true),
        ("-s", { $0.unixSocketPath = String(repeating: "x", count: 108) }, false),
    ]

    @Test func aClustersValuesFitIntoOneReply() throws {
        var configuration = NodeConfiguration(cores: 1)
        configuration.memoryLimitBytes = 4 << 30
        configuration.itemSizeLimitBytes = 1 << 30
        try configuration.validate()
        configuration.cluster = ClusterConfiguration()
        #expect(throws: NodeError.self) { try configuration.validate() }
        configuration.itemSizeLimitBytes = 255 << 20
        try configuration.validate()
    }

    private static func rules(_ count: Int) -> [HotKeyRule] {
        (0..<count).map { HotKeyRule(prefix: [UInt8($0)], policy: .never) }
    }

    @Test(arguments: [
        ("", nil), ("a", nil), ("a=", nil), ("a=Never", nil), ("a=sometimes", nil),
        ("%=never", nil), ("%4=never", nil), ("%zz=never", nil), ("never", nil),
        ("=never", 0), ("a=never", 1), ("%61=auto", 1), ("a=b=always", 3),
        (String(repeating: "x", count: 250) + "=auto", 250),
        (String(repeating: "x", count: 251) + "=auto", nil),
    ])
    func rulesAreReadOrRefused(_ argument: String, _ prefixCount: Int?) {
        #expect(HotKeyRule(argument: argument)?.prefix.count == prefixCount, "\(argument)")
    }

    @Test(arguments: edges.indices)
    func everyLimitHoldsAtItsEdge(_ index: Int) {
        let (flag, change, isLegal) = Self.edges[index]
        var configuration = NodeConfiguration(cores: 2)
        change(&configuration)
        var caught: NodeError?
        do throws(NodeError) { try configuration.validate() } catch { caught = error }
        #expect((caught == nil) == isLegal, "case \(index), \(flag)")
        guard let caught else { return }
        #expect(caught.exitCode == 78)
        #expect(caught.description.contains(flag), "\(caught) should name \(flag)")
    }
}
