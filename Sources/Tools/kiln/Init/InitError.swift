import Console
import ToolClient

/// A failure of `kiln init` that is not a mistake on the command line.
enum InitError: Error, Equatable {
    case exists(path: String)
    case noCluster(directory: String)
    case cannotWrite(path: String, code: Int32)
    case badFile(path: String, reason: String)
    case openSSL(reason: String)

    /// The command's exit code: 78 if the cluster's directory is invalid, otherwise 1.
    var exitCode: Int32 {
        switch self {
        case .noCluster, .badFile: 78
        case .exists, .cannotWrite, .openSSL: 1
        }
    }
}

extension InitError: CustomStringConvertible {
    var description: String {
        switch self {
        case .exists(let path):
            "\(printable(path)) already exists, and kiln init never overwrites: choose another"
                + " --directory for a new cluster, or use --add with a new node's name"
        case .noCluster(let directory):
            "there is no cluster in \(printable(directory)): give the --directory that kiln init"
                + " created"
        case .cannotWrite(let path, let code):
            "cannot write \(printable(path)): \(systemText(code))"
        case .badFile(let path, let reason): "\(printable(path)): \(printable(reason))"
        case .openSSL(let reason): "OpenSSL cannot create a certificate: \(reason)"
        }
    }
}
