import ToolClient
import Console
import Testing

@testable import kiln

@Suite struct ContainerNodeTests {
    struct Case: Sendable {
        var words: [String]
        var variables: [String: String] = [:]
        var pages: ServerTarget?
        var clients: ServerTarget?
    }

    private static func local(_ port: Int) -> ServerTarget {
        .network(host: "127.0.0.1", port: port)
    }

    static let image = ["KILN_LISTEN": "*", "KILN_HTTP_LISTEN": "*:31211"]
    static let cases = [
        Case(words: ["/kiln", "serve"], pages: local(31_211), clients: local(11_211)),
        Case(
            words: ["/sbin/docker-init", "--", "/kiln", "-p 12000"], variables: image,
            pages: local(31_211), clients: local(12_000)),
        Case(words: ["memcached", "-p12000"], pages: local(32_000), clients: local(12_000)),
        Case(
            words: ["/kiln", "memcached", "-l", "[::]:5", "--http-listen=[::1]:6"],
            pages: .network(host: "::1", port: 6), clients: .network(host: "::1", port: 5)),
        Case(words: ["/kiln", "-s", "/run/k"], clients: .unix(path: "/run/k")),
        Case(
            words: ["/kiln", "serve", "--http-listen", "off"], variables: ["KILN_PORT": "7"],
            clients: local(7)),
        Case(words: ["/kiln", "-p0"]),
        Case(words: ["/kiln", "-p", "60000"], clients: local(60_000)),
    ]

    @Test(arguments: cases.indices)
    func itsOptionsSayWhereItServes(_ index: Int) throws {
        let known = Self.cases[index]
        let node = try #require(
            ContainerNode(commandLine: known.words, environment: known.variables))
        #expect(node.pages == known.pages)
        #expect(node.clients == known.clients)
    }

    @Test(arguments: [["/sbin/init"], [], ["/kiln", "bench"], ["/kiln"], ["/kiln", "-p", "x"]])
    func otherProcessesAreNoNodes(_ words: [String]) {
        #expect(ContainerNode(commandLine: words, environment: [:]) == nil)
    }
}
