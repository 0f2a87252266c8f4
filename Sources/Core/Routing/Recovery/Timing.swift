// The durations that decide the fate of a forwarded request, each named by its purpose.
//
// Clients set the bounds. One that times out gives up its address for seconds or minutes, and drops
// its writes meanwhile. So a node answers before the timeout, or sends a part of the reply.
public import Primitives

/// The durations of forwarding and of recovery.
@usableFromInline
enum Timing {
    // MARK: Clients

    /// The shortest timeout of a common client at its defaults, which is MediaWiki's.
    static var shortestClientTimeout: Interval { .milliseconds(500) }
    /// The timeout of most clients that have one.
    static var usualClientTimeout: Interval { .seconds(1) }
    /// The wait after which a client that hangs up is taken to have timed out.
    @inlinable static var hangUpWait: Interval { .milliseconds(400) }

    // MARK: Requests

    /// The time for which a request that was sent awaits its reply.
    static var request: Interval { .seconds(1) }
    /// The time before that timeout by which the owner must begin to execute the request.
    ///
    /// An owner checks deadlines once in each iteration, which must end before the sender gives up.
    static var turnMargin: Interval { .milliseconds(100) }
    /// The time in which an owner must execute a write that its sender may give up sooner.
    static var shortDeadline: Interval { .milliseconds(400) }

    // MARK: Links

    /// The time for which a request waits for its link's first connection attempt.
    static var linkOpening: Interval { .milliseconds(400) }
    /// The silence after which a link gets no more requests, and its reads are given up.
    static var silentLink: Interval { .milliseconds(400) }
    /// The time in which a link's requests must be answered before it leaves its tunnel.
    static var tunnelDrain: Interval { .milliseconds(400) }

    // MARK: Waits for an owner, from a command's arrival

    /// A read whose key is changing owners.
    static var readWait: Interval { .milliseconds(600) }
    /// A write of a key without a backup.
    static var writeWait: Interval { .milliseconds(400) }
    /// An increment or decrement, which MediaWiki does not send for a page view.
    static var counterWait: Interval { .milliseconds(900) }
    /// A write of a backed-up key, and any write that waits for its late answer.
    static var longWriteWait: Interval { .seconds(5) }
    /// A read of a backed-up key; a miss or an error would end a session.
    static var backedUpReadWait: Interval { .seconds(60) }
    /// A read that its backup node has missed, if the owner responds but does not serve yet.
    static var backupMissWait: Interval { .milliseconds(400) }
    /// Any command, while its own node renews the short lease.
    static var renewalWait: Interval { .milliseconds(400) }

    // MARK: Outages

    /// The age by which the fast failover has ended an outage.
    static var fastFailover: Interval { .milliseconds(800) }
    /// The age from which no failover is expected any more; the patient one takes half this time.
    static var lastingOutage: Interval { .seconds(5) }
    /// The same for an interruption of a near node's own network, which no failover ends.
    static var lastingInterruption: Interval { .milliseconds(4_500) }
    /// The time without writes after which an outage's age no longer tells what clients have seen.
    static var outageGap: Interval { .seconds(2) }

    /// Checks how the durations relate.
    static func assertRelations() {
        assert(hangUpWait < shortestClientTimeout, "a client's timeout must count as one")
        assert(max(writeWait, silentLink, linkOpening) < shortestClientTimeout, "clients time out")
        assert(fastFailover <= counterWait, "a counter must outlast the fast failover")
        assert(max(counterWait, readWait) < usualClientTimeout, "clients time out")
        assert(shortDeadline <= hangUpWait, "a write could replace its client's next one")
        assert(shortDeadline + turnMargin < request, "a short deadline must be shorter")
        assert(readWait + silentLink <= request, "a slow reply to a retry would stall its link")
        assert(lastingInterruption <= lastingOutage, "an interruption is an outage")
        assert(lastingOutage <= longWriteWait, "a write must outlast the patient failover")
        assert(backedUpReadWait.wholeMilliseconds < UInt16.max, "a request cannot count its wait")
    }
}
