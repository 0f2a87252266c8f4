/// A cache machine as `kiln init` is told of it: `NAME`, `ADDRESS` or `NAME=ADDRESS`.
struct PlannedNode: Equatable {
    /// The name of the node and of its folder.
    let name: HostName
    /// The name or address that other nodes connect to.
    let host: HostName

    init(_ text: String) throws(InvalidValue) {
        let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        name = try HostName(String(parts[0]))
        host = parts.count == 1 ? name : try HostName(String(parts[1]))
        guard parts.count == 1 || name.kind == .name && host.kind != .name else {
            throw InvalidValue("\(text) must be a name and an IP address, as in cache1=10.0.0.1")
        }
        guard !name.isLocal, !host.isLocal else {
            throw InvalidValue(
                "other machines cannot connect to \(text); for a cluster on this machine, run"
                    + " `kiln demo`")
        }
        // scp would take a folder with a colon in its name for a remote path.
        guard name.kind != .ipv6 else {
            throw InvalidValue("an IPv6 address needs a name, as in cache1=\(name.text)")
        }
        let word = name.text.lowercased()
        guard !["add", "renew", "help"].contains(word) else {
            throw InvalidValue("\(word) cannot be a node's name: did you mean --\(word)?")
        }
        guard ![ClusterDirectory.adminFolder, PlannedAccount.app.name].contains(word) else {
            throw InvalidValue(
                "another folder is named \(word): give the machine's full name or its address")
        }
    }

    /// The text that ``init(_:)`` reads.
    var text: String { name == host ? name.text : "\(name.text)=\(host.text)" }

    /// The node's name and, if it has both, its address.
    var names: [HostName] { name == host ? [name] : [name, host] }
}
