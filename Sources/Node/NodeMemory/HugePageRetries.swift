// Decides when to ask for huge pages again, because most refusals are temporary (madvise(2)).

/// The huge pages that the kernel has refused, and the time of the next attempt.
package struct HugePageRetries {
    /// The number of consecutive refusals after which requests pause until the next retry.
    package static let refusalLimit = 16
    /// The time before a retry, which doubles with each retry.
    ///
    /// A refusal can be slow, because the kernel compacts memory first.
    private static let (firstDelay, longestDelay): (Duration, Duration) = (
        .seconds(1), .seconds(600)
    )

    private var refusals = 0
    private var delay = Self.firstDelay
    /// The first page that is missing, and the time at which it is asked for again.
    private var retry: (page: Int, due: ContinuousClock.Instant)?

    package init() {}

    /// True while no huge page should be asked for.
    package var isPaused: Bool { refusals >= Self.refusalLimit }

    /// Records the result of a request for a page, given by its number.
    package mutating func record(page: Int, isRefused: Bool, at now: ContinuousClock.Instant) {
        refusals = isRefused ? refusals + 1 : 0
        if isRefused { retry = (min(page, retry?.page ?? page), retry?.due ?? now + delay) }
    }

    /// Returns the page from which to try again if that is due, and ends the pause.
    package mutating func takeDuePage(at now: ContinuousClock.Instant) -> Int? {
        guard let (page, due) = retry, now >= due else { return nil }
        (retry, refusals) = (nil, 0)
        delay = min(delay * 2, Self.longestDelay)
        return page
    }
}
