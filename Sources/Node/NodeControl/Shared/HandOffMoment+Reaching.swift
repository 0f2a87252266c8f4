// Crash points that let tests kill a real node in the middle of a hand-off.
internal import ControlPlane
internal import Glibc
internal import Routing

extension HandOffMoment {
    #if KILN_TEST_SWITCHES
        /// The directory in which a test creates files named after crash points.
        private static let directory = getenv("KILN_FAULT_POINTS").map { String(cString: $0) }
    #else
        /// Crash points are disabled outside test builds.
        private static let directory: String? = nil
    #endif

    /// Kills the process with SIGKILL if a test has created the file for this crash point.
    ///
    /// The file is removed first, so that only one process dies.
    package func reach() {
        guard let directory = Self.directory, unlink("\(directory)/\(rawValue)") == 0 else {
            return
        }
        kill(getpid(), SIGKILL)
    }

    /// Triggers the leader's crash point for a committed command.
    static func reach(_ command: Command) {
        switch command {
        case .beginHandOff: leaderBegins.reach()
        case .switchHandOff, .switchQuickly: leaderSwitches.reach()
        case .endHandOff: leaderEnds.reach()
        case .follow: leaderPlansCrossing.reach()
        case .beginCrossing: leaderBeginsCrossing.reach()
        case .endCrossing: leaderEndsCrossing.reach()
        default: break
        }
    }
}
