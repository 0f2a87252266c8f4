/// The folder for Prometheus: a configuration, and the files with which it reaches every node.
///
/// A cache node answers HTTPS with its own certificate, and asks for the account `metrics`. A near
/// node has no accounts, so it asks for a client certificate. The near nodes' certificate is on
/// every web server, and so has its own authority: it must never pass for a cache node's.
struct ScrapeConfiguration {
    static let folder = "prometheus"
    static let authority = "metrics-ca.pem"
    static let nearCertificate = "metrics-near.pem"
    private static let clientCertificate = "metrics-client.pem"
    /// The name in the near nodes' certificate, which no machine can have (RFC 6761).
    private static let nearName = "kiln-near.invalid"

    let plan: ClusterPlan
    let founders: Founders

    /// Returns a new authority and its two certificates; its key is not kept.
    static func newCertificates() throws(InitError) -> [NewFile] {
        let signer = try CertificateAuthority()
        return [
            NewFile(authority, try signer.certificateText()),
            NewFile(nearCertificate, try signer.issueLasting(for: nearName, to: .server)),
            NewFile(clientCertificate, try signer.issueLasting(for: "prometheus", to: .client)),
        ]
    }

    /// Returns the folder's files, whose names do not collide with those of Prometheus itself.
    func files(_ secrets: ClusterSecrets) throws(InitError) -> [NewFile] {
        var names = plan.isTrusted ? [] : ["ca.pem", PlannedAccount.metrics.passwordFile]
        if !plan.nearNodes.isEmpty { names += [Self.authority, Self.clientCertificate] }
        let head = [
            "# Written by `kiln init`. Paths are relative to this file.", "global:",
            "  scrape_interval: 15s", "rule_files:",
            "  - '/usr/share/kiln/prometheus/*.rules.yml'",
            "  - '/usr/local/share/kiln/prometheus/*.rules.yml'",
            "scrape_configs:",
        ]
        let copies = try names.map { name throws(InitError) in
            NewFile("kiln-\(name)", try secrets.file(name).text)
        }
        return [NewFile("prometheus.yml", lines: head + nodesJob + nearNodesJob)] + copies
    }

    private var nodesJob: [String] {
        let login = [
            "    scheme: https", "    tls_config: {ca_file: kiln-ca.pem}",
            "    basic_auth: {username: metrics, password_file: kiln-metrics.password}",
        ]
        let targets = plan.nodes.compactMap {
            Self.target($0.host, plan.settings(of: $0, founders))
        }
        return ["  - job_name: kiln"] + (plan.isTrusted ? [] : login) + Self.listing(targets)
    }

    private var nearNodesJob: [String] {
        guard !plan.nearNodes.isEmpty else { return [] }
        let targets = plan.webServers.flatMap { server in
            plan.nearNodes.filter { server.accounts.contains($0.account.name) }.compactMap {
                Self.target(server.host, plan.settings(of: $0))
            }
        }
        let head = [
            "  - job_name: kiln-near", "    scheme: https", "    tls_config:",
            "      ca_file: kiln-\(Self.authority)", "      server_name: \(Self.nearName)",
            "      cert_file: kiln-\(Self.clientCertificate)",
            "      key_file: kiln-\(Self.clientCertificate)",
        ]
        return head + Self.listing(targets) + ["        labels: {job: kiln}    # for the alerts"]
    }

    /// Returns a machine's address for metrics; nil if its settings turn that off.
    private static func target(_ host: HostName, _ settings: [Setting]) -> String? {
        let port = settings.values(of: "http-listen").first?.split(separator: ":").last
        return port.flatMap { Int($0) }.map { "'\(host.bracketed):\($0)'" }
    }

    private static func listing(_ targets: [String]) -> [String] {
        ["    static_configs:", "      - targets: [\(targets.joined(separator: ", "))]"]
    }
}
