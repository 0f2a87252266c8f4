/// The near node that an application runs on each of its machines.
///
/// That of the account `app` is the package's kiln-near.service. The others are instances of
/// kiln-near@.service, each with its own socket and group, so that they can share a machine.
struct PlannedNearNode {
    /// The first near node's port for metrics, which follows that of a cache node.
    private static let firstMetricsPort = 31_212

    let account: PlannedAccount
    /// The position among the cluster's applications, from 0.
    let number: Int

    private var isDefault: Bool { account.name == PlannedAccount.app.name }
    private var stem: String { isDefault ? "near" : "near-\(account.name)" }

    var unit: String { isDefault ? "kiln-near" : "kiln-near@\(account.name)" }
    var settingsFile: String { "\(stem).conf" }
    var socket: String { "/run/kiln/\(stem).sock" }
    var group: String { "kiln-\(stem)" }
    var metricsPort: Int { Self.firstMetricsPort + number }
}
