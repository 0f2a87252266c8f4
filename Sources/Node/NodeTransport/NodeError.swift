public import ControlPlane
import Glibc
import Platform
public import Raft
public import TLS

/// An error that prevents a node from starting or continuing.
///
/// Each description says what failed, which limit applies, and how to fix it.
public enum NodeError: Error, Equatable, Sendable {
    /// A setting is outside what this build allows.
    case outOfRange(setting: String, value: Int, allowed: ClosedRange<Int>)
    /// The item size limit is more than half of the memory limit.
    case itemLimitAboveMemory(itemBytes: Int, memoryBytes: Int)
    /// No TCP address or Unix socket is configured.
    case nothingToListenOn
    /// An `-l` address requires TLS, but the node has no certificate.
    case listenNeedsTLS(address: String)
    /// A listen address cannot be resolved; `code` is the error from `getaddrinfo`.
    case unknownAddress(address: String, code: Int32)
    /// The kernel refused to open the address; `code` is its errno.
    case cannotListen(address: String, code: Int32)
    /// The node cannot listen on the admin HTTP address.
    indirect case cannotListenForHTTP(address: String, NodeError)
    /// The admin HTTP server failed to start, although its port was opened.
    case cannotServeHTTP(reason: String)
    /// The user given with `-u` does not exist.
    case unknownUser(String)
    /// Switching to the user given with `-u` failed; `code` is the errno.
    case cannotBecomeUser(String, code: Int32)
    /// The pid file or the ports file cannot be written; `code` is the errno.
    case cannotWrite(path: String, code: Int32)
    /// The machine allows fewer open files than the connection limit needs.
    case tooFewDescriptors(needed: Int, allowed: Int)
    /// The requested memory cannot be reserved.
    case cannotReserveMemory(bytes: Int)
    /// The memory shared with clients on this machine cannot be allocated; `code` is the errno.
    case cannotShareMemory(bytes: Int, code: Int32)
    /// A file of the consensus log is corrupt.
    case damagedLog(path: String, RaftError)
    /// A file of the consensus log is missing, so the remaining files are unsafe to use.
    case missingLogFile(path: String)
    /// Reading, writing or syncing the consensus log failed; `code` is the errno.
    case logFileFailed(call: String, path: String, code: Int32)
    /// The cluster's key cannot be read from its file.
    case badKeyFile(path: String, reason: String)
    /// A near node's password cannot be read.
    case badPasswordFile(path: String, reason: String)
    /// This host cannot be advertised to other nodes and clients.
    case cannotAdvertise(String)
    /// A node name or zone has an invalid length or invalid characters.
    case badName(option: String, String)
    /// `--bootstrap-expect` was given without `--join` addresses.
    case expectsWithoutJoin(count: Int)
    /// The peer port is reachable over a network, but the node has no cluster key.
    case needsClusterKey(address: String)
    /// Clients must authenticate, but the peer port is open to anyone without a cluster key.
    case needsClusterKeyForAccounts(address: String)
    /// The default peer port (the client port + 10000) is above 65535.
    case peerPortOutOfRange(port: Int)
    /// A cluster node has no TCP address for clients.
    case clusterNeedsTCP
    /// Another process uses the data directory.
    case dataDirectoryInUse(path: String)
    /// Another process uses the memory file.
    case memoryFileInUse(path: String)
    /// Another process holds the lock of the `--save-to` file.
    case saveFileInUse(path: String)
    /// Another process uses the flash file.
    case flashFileInUse(path: String)
    /// The flash file cannot be used for another reason.
    case badFlashFile(path: String, reason: String)
    /// The data directory belongs to a node with a different name.
    case foreignDataDirectory(path: String, name: String, wanted: String)
    /// The node's identity file is corrupt.
    case damagedIdentity(path: String)
    /// The control plane cannot start with the given configuration or saved state.
    case controlPlane(ControlPlaneError)
    /// Another running node already has this node's name.
    case nameTaken(name: String, address: String)
    /// `--hot-keys-policy` was given too often.
    case tooManyHotKeyRules(count: Int, limit: Int)
    /// Another option that may be repeated was given too often.
    case givenTooOften(option: String, count: Int, limit: Int)
    /// `--hot-keys-policy` was given twice for one prefix.
    case twoHotKeyRules(prefix: String)
    /// TLS cannot be set up.
    case tls(TLSError)
    /// The peer certificate was not issued for this node's name.
    case foreignPeerCertificate(path: String, names: String, wanted: String)
    /// The auth file is invalid; `line` is 0 if the error concerns the whole file.
    case badAuthFile(path: String, line: Int, reason: String)
    /// An address is reachable over a network without authentication.
    case unprotected(UnprotectedAddress)
    /// A running member and this node do not accept each other's key or certificate.
    case cutOff(member: String, reason: String)
    /// The environment sets unsafe test switches, which this build does not support.
    case noTestSwitches(variable: String)
    /// Some other essential system call failed; `code` is the errno.
    case system(call: String, code: Int32)

    /// The process's exit code: 78 for a configuration error, or 75 if a later attempt may succeed.
    ///
    /// An unavailable address counts as temporary, because networks and DNS can come up late after
    /// a boot.
    public var exitCode: Int32 {
        switch self {
        case .system, .cannotReserveMemory, .logFileFailed, .dataDirectoryInUse, .memoryFileInUse:
            75
        case .saveFileInUse, .flashFileInUse: 75
        case .cannotListen(_, EADDRINUSE), .cannotListen(_, EADDRNOTAVAIL): 75
        case .unknownAddress(_, EAI_AGAIN): 75
        case .cannotListenForHTTP(_, let cause): cause.exitCode
        default: 78
        }
    }
}

extension NodeError {
    /// The system's error text for an address that could not be resolved or opened.
    package var reason: String {
        switch self {
        case .cannotListen(_, let code): systemText(code)
        case .unknownAddress(_, let code): String(cString: gai_strerror(code))
        default: description
        }
    }
}

extension NodeError: CustomStringConvertible {
    /// A message that states the problem, the relevant limit, and the fix.
    public var description: String {
        switch self {
        case .outOfRange(let setting, let value, let allowed):
            "\(setting) is \(value); it must be from \(allowed.lowerBound) through"
                + " \(allowed.upperBound)"
        case .itemLimitAboveMemory(let item, let memory):
            "-I allows items of \(item) bytes, but an item may take at most half of the memory"
                + " limit of \(memory) bytes: raise -m or lower -I"
        case .noTestSwitches(let variable):
            "\(variable) is set, but only test builds support it: unset it, or build with"
                + " KILN_TEST_SWITCHES=1"
        case .nothingToListenOn:
            "no address to listen on: set -l ADDRESS or -s PATH"
        case .listenNeedsTLS(let address):
            "-l requires TLS on \(address), but the node has no certificate: set --tls-cert, or -Z"
                + " with -o ssl_chain_cert=FILE,ssl_key=FILE"
        case .unknownAddress(let address, _):
            "cannot use the listen address \(address) (\(reason)): set -l to an address of this"
                + " machine"
        case .cannotListen(let path, let code) where path.hasPrefix("/"):
            "cannot open the socket \(path) (\(systemText(code))): set -s to a path in an existing"
                + " directory that this user can write to"
        case .cannotListen(let address, EADDRNOTAVAIL):
            "cannot listen on \(address) (\(systemText(EADDRNOTAVAIL))): this machine does not have"
                + " that address, or not yet; check its network, or set another one with -l"
        case .cannotListen(let address, let code):
            "cannot listen on \(address) (\(systemText(code))): choose another port with -p or"
                + " another address with -l, or stop the program that is using it"
        case .cannotListenForHTTP(let address, let cause):
            "cannot serve the admin pages on \(address) (\(cause.reason)): set --http-listen to"
                + " another HOST:PORT, or to off"
        case .cannotServeHTTP(let reason):
            "cannot serve the admin pages (\(reason)): restart the node, or use --http-listen off"
        case .unknownUser(let name):
            "there is no user \(name) on this machine: set -u to the name of an existing user"
        case .cannotBecomeUser(let name, let code):
            "cannot become user \(name) (\(systemText(code))): start as root, or leave out -u"
        case .cannotWrite(let path, let code):
            "cannot write \(path) (\(systemText(code))): choose a path that this user can write to"
        case .tooFewDescriptors(let needed, let allowed):
            "the connection limit needs \(needed) open files, but this process is limited to"
                + " \(allowed): raise `ulimit -n` or lower -c"
        case .cannotReserveMemory(let bytes):
            "cannot reserve \(bytes) bytes of address space: lower -m, or raise `ulimit -v`"
        case .cannotShareMemory(let bytes, let code):
            "cannot allocate \(bytes >> 20) MiB of shared memory for near clients"
                + " (\(systemText(code))): lower --near-memory, or give the node more memory; Linux"
                + " 5.1 or later is required"
        case .damagedLog(let path, let error):
            "\(path): \(error)"
        case .missingLogFile(let path):
            "\(path) is missing from the consensus log, so this node's votes and log entries are"
                + " unknown: restore the file, or \(RaftError.remedy)"
        case .logFileFailed(let call, let path, let code):
            "\(call) of \(path) failed (\(systemText(code))); the node is stopping because the"
                + " state on disk is unknown: check the disk and its permissions, then restart"
                + " the node"
        case .badKeyFile(let path, let reason):
            "--cluster-key-file \(path): \(reason)"
        case .cannotAdvertise(let host):
            "cannot advertise \"\(host)\" to other nodes and clients: set --advertise to the name"
                + " or address at which they can reach this machine"
        case .badName(let option, let word):
            "\(option) \"\(word)\": it must be 1 to 255 printable ASCII characters, without spaces"
                + " or |"
        case .expectsWithoutJoin(let count):
            "--bootstrap-expect \(count) needs the addresses of the other nodes: list them with"
                + " --join"
        case .needsClusterKey(let address):
            "the peer address \(address) is reachable over the network, so anyone could join the"
                + " cluster: set --cluster-key-file, use a loopback address, or pass --insecure"
        case .needsClusterKeyForAccounts(let address):
            "clients must log in, but any program that can reach \(address) could join the cluster"
                + " and read all data: set --cluster-key-file, or pass --insecure"
        case .peerPortOutOfRange(let port):
            "the peer port would be \(port) (the client port + 10000), but the highest port is"
                + " 65535: set --peer-listen HOST:PORT, or lower -p"
        case .badPasswordFile(let path, let reason): "--password-file \(path): \(reason)"
        case .clusterNeedsTCP:
            "a cluster node needs a TCP address so that clients on other machines can reach it: set"
                + " one with -l"
        case .memoryFileInUse(let path):
            "another node keeps its items in \(path): stop it, or give each node its own"
                + " --memory-file"
        case .saveFileInUse(let path):
            "another node saves its items to \(path): stop it, or give each node its own --save-to"
        case .flashFileInUse(let path):
            "another process uses the flash file \(path): stop it, or give each node its own file"
        case .badFlashFile(let path, let reason): "cannot use \(path) for flash: \(reason)"
        case .dataDirectoryInUse(let path):
            "--data-dir \(path) is in use by another process: stop it, or choose another directory"
        case .foreignDataDirectory(let path, let name, let wanted):
            "--data-dir \(path) belongs to the node \(name), not to \(wanted): use this node's own"
                + " directory, or set --node-name \(name)"
        case .damagedIdentity(let path):
            "\(path) is damaged, so this node cannot recover its identity: \(RaftError.remedy)"
        case .controlPlane(let error): "the node cannot take part in a cluster: \(error)"
        case .nameTaken(let name, let address):
            "the node at \(address) already has the name \(name): give this node a different"
                + " --node-name"
        case .tooManyHotKeyRules(let count, let limit):
            "--hot-keys-policy is given \(count) times, but the limit is \(limit): use shorter"
                + " prefixes to cover more keys with one rule"
        case .givenTooOften(let option, let count, let limit):
            "\(option) is given \(count) times, but the limit is \(limit): use shorter prefixes"
        case .twoHotKeyRules(let prefix):
            "--hot-keys-policy is given twice for the prefix \"\(prefix)\": remove one of them"
        case .tls(let error): "\(error)"
        case .foreignPeerCertificate(let path, let names, let wanted):
            "--peer-tls-cert \(path) is a certificate for [\(names)], not for this node: its"
                + " subject alternative names must include \(wanted), or --node-name must be one of"
                + " them"
        case .unprotected(.clients(let address)):
            "anyone who can reach \(address) could read and change all data: require a login with"
                + " --auth-file (KILN_AUTH_FILE), require client certificates with --tls-cert and"
                + " --tls-ca (KILN_TLS_CERT, KILN_TLS_CA), listen on a loopback address with -l, or"
                + " pass --insecure (KILN_INSECURE=true) on a trusted network"
        case .unprotected(.transition(let address)):
            "anyone who can reach \(address) could read or change data while --auth-mode or"
                + " --tls-mode is prefer: keep --insecure (KILN_INSECURE=true) until they are"
                + " require"
        case .cutOff(let member, let reason):
            "these settings would cut this node off from \(member): \(reason)"
        case .unprotected(.pages(let address)):
            "anyone who can reach the admin pages on \(address) could read key names: require a"
                + " login with --auth-file, use a loopback address with --http-listen, or pass"
                + " --insecure (KILN_INSECURE=true) on a trusted network"
        case .badAuthFile(let path, let line, let reason):
            "--auth-file \(path)\(line > 0 ? ", line \(line)" : ""): \(reason)"
        case .system(let call, let code):
            "\(call) failed (\(systemText(code))): the system is out of a resource that the node"
                + " needs; free some and restart the node"
        }
    }
}

/// An address that accepts unauthenticated connections.
public enum UnprotectedAddress: Equatable, Sendable {
    /// A client address that requires neither TLS nor a login.
    case clients(String)
    /// An admin HTTP address that requires no login.
    case pages(String)
    /// An address whose authentication is still optional.
    case transition(String)
}
