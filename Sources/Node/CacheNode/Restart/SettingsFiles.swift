// Remembers the files from which a node has its settings, accounts, certificates and keys.
//
// A pipe is empty the second time, a file may change between the check and the heir's start, and a
// node that returns to its previous settings no longer finds them on disk.
internal import CLinux
internal import Glibc
internal import Handover
internal import NodeTransport
internal import Primitives
internal import Synchronization
internal import TextFiles

/// The contents of the files that this process has read.
final class SettingsFiles: TextFileCache {
    /// The variable that holds the descriptor of the contents with which a process must start.
    static let variable = "_KILN_SETTINGS"
    static let shared = SettingsFiles()

    private enum Stage {
        case starting, repeatingReloads, serving
    }

    private struct State {
        var settings = HandedSettings()
        var stage = Stage.starting
        /// False if another process may have emptied a pipe already.
        var mayReadStreams = false
        /// The files that each reloading thread has read, and not yet applied.
        var pending: [pthread_t: [HandedSettings.Contents]] = [:]

        /// The contents that reads return instead of those on disk.
        var remembered: [HandedSettings.Contents] {
            switch stage {
            case .starting: settings.files
            case .repeatingReloads: settings.reloaded + settings.files
            case .serving: settings.streams
            }
        }
    }

    private let state = Mutex(State())

    /// The file that ``variable`` names.
    static var inherited: HandoverFile? { HandoverFile(variable: variable) }

    /// The contents that are in force.
    var settings: HandedSettings { state.withLock { $0.settings } }

    /// Starts to remember files, beginning with those that the previous process has passed on.
    func begin() {
        guard TextFile.use(self) else { return }
        let file = Self.inherited
        let settings = file?.read().flatMap { try? HandedSettings(protobuf: $0) }
        let isFirst = !HeirCheck.isAsked && getenv(Inheritance.variable) == nil
        state.withLock { ($0.settings, $0.mayReadStreams) = (settings ?? .init(), isFirst) }
        // The check returns the files that it has read in the same file.
        guard !HeirCheck.isAsked else { return }
        unsetenv(Self.variable)
        if settings != nil { file?.close() }
    }

    /// Calls `reload` with the files of the previous process's reloads, if it has passed any on.
    func repeatReloads(_ reload: () -> Void) {
        guard !settings.reloaded.isEmpty else { return }
        state.withLock { $0.stage = .repeatingReloads }
        reload()
    }

    /// Makes further reads return what is on disk, except for pipes.
    func finishStart() { state.withLock { ($0.stage, $0.mayReadStreams) = (.serving, false) } }

    /// Ends a reload of this thread; `isApplied` is true if the files that it read are in force.
    func finishReload(isApplied: Bool) {
        state.withLock { state in
            let files = state.pending.removeValue(forKey: pthread_self()) ?? []
            for file in files where isApplied {
                state.settings.reloaded.removeAll { $0.path == file.path }
                state.settings.reloaded.append(file)
            }
        }
    }

    func contents(
        of path: String, read: () throws(TextProblem) -> [UInt8]
    ) throws(TextProblem) -> [UInt8] {
        if let known = state.withLock({ $0.remembered.first { $0.path == path } }) {
            return known.bytes
        }
        let isStream = Self.isStream(path)
        guard !isStream || state.withLock({ $0.mayReadStreams }) else {
            throw TextProblem(
                reason: "a pipe can be read only when the node is first started: use a file, or"
                    + " stop the node and start it again")
        }
        let file = HandedSettings.Contents(path: path, bytes: try read(), isStream: isStream)
        state.withLock {
            if $0.stage == .starting {
                $0.settings.files.append(file)
            } else {
                $0.pending[pthread_self(), default: []].append(file)
            }
        }
        return file.bytes
    }

    /// Returns true if a second read, or one by the check, would not return the same bytes.
    private static func isStream(_ path: String) -> Bool {
        // The check has another standard input.
        if ["/dev/stdin", "/dev/fd/0", "/proc/self/fd/0"].contains(path) { return true }
        var status = stat()
        guard path != "/dev/null", stat(path, &status) == 0 else { return false }
        return [S_IFIFO, S_IFSOCK, S_IFCHR].contains(status.st_mode & S_IFMT)
    }
}

extension CacheNodeMain {
    /// Prepares a node's process for reloads and restarts; call it before any file is read.
    public static func rememberSettingsFiles() { SettingsFiles.shared.begin() }
}
