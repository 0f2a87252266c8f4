import Console
import Platform

/// A failure of `kiln init` that is not a mistake on the command line.
enum InitError: Error, Equatable {
    case exists(path: String)
    case noCluster(directory: String)
    case cannotWrite(path: String, code: Int32)
    case badFile(path: String, reason: String)
    case openSSL(reason: String)
    /// Files have edits that would be lost; each message says what to do about one.
    case editedByHand([String])
    case hasTwoPasswords(account: String)
    case hasOnePassword(account: String)

    /// Creates the error for a problem in a settings file.
    init(_ problem: ConfigurationProblem) {
        let place = problem.line == 0 ? problem.place : "\(problem.place):\(problem.line)"
        self = .badFile(path: place, reason: problem.text)
    }

    /// The command's exit code: 78 if the cluster's directory is invalid, otherwise 1.
    var exitCode: Int32 {
        switch self {
        case .noCluster, .badFile, .editedByHand: 78
        case .exists, .cannotWrite, .openSSL, .hasTwoPasswords, .hasOnePassword: 1
        }
    }
}

extension InitError: CustomStringConvertible {
    var description: String {
        switch self {
        case .exists(let path):
            "\(printable(path)) already exists, and kiln init never overwrites it: move it away,"
                + " choose another --directory for a new cluster, or use --add or --apply"
        case .noCluster(let directory):
            "there is no cluster in \(printable(directory)): give the --directory that kiln init"
                + " created"
        case .cannotWrite(let path, let code):
            "cannot write \(printable(path)): \(systemText(code))"
        case .badFile(let path, let reason): "\(printable(path)): \(printable(reason))"
        case .openSSL(let reason): "OpenSSL cannot create a certificate: \(reason)"
        case .editedByHand(let edits):
            "nothing was written.\n"
                + edits.flatMap { $0.split(separator: "\n") }.map { printable(String($0)) }
                .joined(separator: "\n")
        case .hasTwoPasswords(let account):
            "\(account) already has two passwords: finish that change with --drop-old-password"
        case .hasOnePassword(let account): "\(account) has no old password"
        }
    }
}
