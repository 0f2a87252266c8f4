// A node kills itself in the middle of a hand-off, for tests: only a process that really ends there
// shows what the others make of it.
internal import ControlPlane
internal import Glibc
internal import Routing

extension HandOffMoment {
    #if KILN_TEST_SWITCHES
        /// The folder in which a test leaves files named like the places.
        private static let directory = getenv("KILN_FAULT_POINTS").map { String(cString: $0) }
    #else
        /// No folder: only builds for tests end themselves.
        private static let directory: String? = nil
    #endif

    /// Ends the process, as `kill -9` does, if a test has left a file for this place.
    ///
    /// The file is gone then, so that one process ends and no other.
    package func reach() {
        guard let directory = Self.directory, unlink("\(directory)/\(rawValue)") == 0 else {
            return
        }
        kill(getpid(), SIGKILL)
    }

    /// Reaches the place of a command that a leader's log has.
    static func reach(_ command: Command) {
        switch command {
        case .beginHandOff: leaderBegins.reach()
        case .switchHandOff: leaderSwitches.reach()
        case .endHandOff: leaderEnds.reach()
        default: break
        }
    }
}
