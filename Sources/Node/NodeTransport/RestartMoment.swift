// Crash points that let tests kill a real node in the middle of a restart in place.
internal import Glibc

/// A step of a restart in place.
package enum RestartMoment: String {
    case checked = "restart-checked"
    /// The cluster knows of the restart, and the node still serves.
    case prepared = "restart-prepared"
    case clientsHeld = "restart-clients-held"
    case leaseReturned = "restart-lease-returned"
    case loopsEnded = "restart-loops-ended"
    case recordWritten = "restart-record-written"
    case heirBegins = "restart-heir-begins"
    /// The heir has taken over the items, but neither serves clients nor has asked to be admitted.
    case heirHasItems = "restart-heir-has-items"
    case heirAdmitted = "restart-heir-admitted"

    /// Kills the process with SIGKILL if a test has created the file for this step.
    ///
    /// Only test builds do this. The file is removed first, so that only one process dies.
    package func reach() {
        #if KILN_TEST_SWITCHES
            guard let directory = getenv("KILN_FAULT_POINTS"),
                unlink("\(String(cString: directory))/\(rawValue)") == 0
            else { return }
            kill(getpid(), SIGKILL)
        #endif
    }
}
