/// A point in a hand-off at which tests can kill a node, to check how the other nodes recover.
public enum HandOffMoment: String, Sendable {
    /// The source has installed the routing table that starts the hand-off.
    case sourceBegins = "source-begins"
    /// The source has sent its first items (`sourceSends`), or more than 64 KiB (`sourceGoesOn`).
    case sourceSends = "source-sends", sourceGoesOn = "source-goes-on"
    /// All of the source's event loops have little left to send.
    case sourceCaughtUp = "source-caught-up"
    /// The routing table that makes the target the owner has reached the source.
    ///
    /// At `sourceSwitches`, one event loop has the table. At `sourceStops`, all loops have it, so
    /// the source no longer serves the arcs.
    case sourceSwitches = "source-switches", sourceStops = "source-stops"
    /// The source has sent the last changes.
    case sourceEnds = "source-ends"
    /// The target has installed the table that starts the hand-off (`targetBegins`), or has purged
    /// its old items (`targetReady`).
    case targetBegins = "target-begins", targetReady = "target-ready"
    /// The target has applied the first items.
    case targetApplies = "target-applies"
    /// One of the target's event loops has the table that makes it the owner.
    case targetSwitches = "target-switches"
    /// The target has received everything but has not reported that yet.
    case targetComplete = "target-complete"
    /// The leader has decided to start the hand-off or to switch owners; other nodes may not know
    /// yet.
    case leaderBegins = "leader-begins", leaderSwitches = "leader-switches"
    /// The leader has decided to end the hand-off, but other nodes may not know yet.
    case leaderEnds = "leader-ends"
    /// The leader has decided to plan a crossing, but other nodes may not know yet.
    case leaderPlansCrossing = "leader-plans-crossing"
    /// The leader has decided to begin a crossing.
    case leaderBeginsCrossing = "leader-begins-crossing"
    /// The leader has decided to end a crossing.
    case leaderEndsCrossing = "leader-ends-crossing"
}
