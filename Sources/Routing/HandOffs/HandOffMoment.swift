/// A place in a hand-off at which tests end a node, to see what the others make of it.
public enum HandOffMoment: String, Sendable {
    /// The source has the table that begins a hand-off.
    case sourceBegins = "source-begins"
    /// It has sent its first items, some more, and nearly all.
    case sourceSends = "source-sends", sourceGoesOn = "source-goes-on"
    /// Its loops have little left to send.
    case sourceCaughtUp = "source-caught-up"
    /// One of its loops has the table with the new owner; all have, and nothing is served any more.
    case sourceSwitches = "source-switches", sourceStops = "source-stops"
    /// It has sent the last changes.
    case sourceEnds = "source-ends"
    /// The target has the table that begins a hand-off, and has forgotten what it held of the arcs.
    case targetBegins = "target-begins", targetReady = "target-ready"
    /// It has applied the first items.
    case targetApplies = "target-applies"
    /// One of its loops has the table that makes it the owner.
    case targetSwitches = "target-switches"
    /// It has everything, and has not said so yet.
    case targetComplete = "target-complete"
    /// The leader knows of its own decision, the others may not: to begin, to switch, to end.
    case leaderBegins = "leader-begins", leaderSwitches = "leader-switches"
    /// See ``leaderBegins``.
    case leaderEnds = "leader-ends"
}
