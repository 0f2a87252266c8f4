import Glibc

/// The steps of `kiln demo`: three nodes, a hot key, a node failure, and a near read.
public struct Demo {
    private let cluster: LocalCluster
    private let seconds: Int

    /// Runs the demo, in which each load phase lasts `seconds`, and then stops all its processes.
    public static func run(seconds: Int) throws(ConsoleError) {
        let cluster = try LocalCluster()
        defer { cluster.end() }
        try Demo(cluster: cluster, seconds: seconds).tell()
    }

    private func tell() throws(ConsoleError) {
        try say("Starting three nodes on free ports; the second and third join the first.")
        for number in 1...3 { try cluster.start(number) }
        let formed = try cluster.awaitRing(of: 3, asking: 1)
        try say("The cluster formed in \(milliseconds(formed)). Any node serves any key:")
        try cluster.show(["members"], asking: 2)
        try cluster.show(["set", "greeting", "hello from kiln"], asking: 1)
        try cluster.show(["get", "greeting"], asking: 3)
        try cluster.show(["ring", "locate", "greeting"], asking: 2)
        try say("Meanwhile you can watch, in a browser or in another terminal:")
        try sayWhereToLook(asking: 1)

        try tellOfCelebrity()
        let other = try tellOfDeath()
        try say("What happened, as node \(other) saw it:")
        try cluster.show(["events", "--kind", "member", "--kind", "leader"], asking: other)
        try NearDemo(cluster: cluster).tell(writing: other)
        try stay(asking: other)
        try say("Stopping everything.")
    }

    // MARK: A hot key

    private func tellOfCelebrity() throws(ConsoleError) {
        // Store all keys before the load starts.
        cluster.finish(try cluster.begin(crowdWords("--load", "--requests", "1")))
        let beginning = LocalCluster.now
        let crowd = try cluster.begin(crowdWords("--time", "\(Self.staySeconds)"))
        let copied = try cluster.awaitCopies(asking: 1, since: beginning)
        try say(
            "A load starts, with 60 % of its requests for a single key on a single node."
                + " After \(milliseconds(copied)) all three nodes serve that key:")
        sleep(UInt32(Self.settlingSeconds))
        try cluster.show(["hotkeys", "-n", "3"], asking: 1)
        if let key = try cluster.hottestKey(asking: 1) {
            try Terminal.write("\n" + readers(of: key).text(styled: Terminal.isStyled))
            try say("Writes invalidate copies, so none is stale. Here is why the key was copied:")
            try cluster.show(["why", key.key], asking: 2)
        }
        cluster.interrupt(crowd)
        try say("Throughput and latency as the clients see them:")
        cluster.finish(try cluster.begin(crowdWords("--time", "\(seconds)"), isShown: true))
    }

    /// The seconds to wait after the hot key is replicated, so that the rates shown do not include
    /// earlier reads.
    private static let settlingSeconds = 2

    /// Returns a table that shows how many reads of `key` each node serves per second.
    private func readers(of key: HotKeyRow) -> Table {
        var table = Table(["NODE", ">READS/S OF \(printable(key.key))", "HAS"])
        for number in 1...3 {
            let address = cluster.address(number)
            let holder = key.holders?.first { $0.node == address }
            let taken = (key.holders ?? []).reduce(0) { $0 + $1.readsPerS }
            let reads = holder?.readsPerS ?? max(0, key.readsPerS - taken)
            let part = address == key.owner ? "the item" : holder == nil ? "nothing" : "a copy"
            table.append(["n\(number)", decimal(reads, places: 0), part])
        }
        return table
    }

    // MARK: Failure and recovery

    /// Kills and restarts the leader under load; returns the number of a node that was not killed.
    private func tellOfDeath() throws(ConsoleError) -> Int {
        let victim = try cluster.leader()
        let other = victim == 1 ? 2 : 1
        let (session, counter) = try backUpKeys(of: victim, asking: other)
        try say("Killing node \(victim), the leader, with kill -9 under the same load:")
        let crowd = try cluster.begin(crowdWords(asking: [other], "--time", "\(seconds)"))
        let beginning = LocalCluster.now
        cluster.kill(victim)
        let taken = try cluster.awaitWrites(asking: other, since: beginning)
        try say(
            "Every key can be written again \(milliseconds(taken)) after the kill. The other"
                + " nodes waited for the dead node's serve lease to expire, so that no client"
                + " could read a stale value from it.")
        try cluster.show(["members"], asking: other)
        try say("The session and the counter have survived their node:")
        try cluster.show(["get", session], asking: other)
        try cluster.show(["send", "incr \(counter) 1"], asking: other)
        cluster.finish(crowd)

        try say("The node restarts with an empty cache and takes back its share of the keys:")
        try cluster.start(victim)
        let back = try cluster.awaitRing(of: 3, asking: other)
        try say("All three nodes own keys again after \(milliseconds(back)).")
        cluster.finish(try cluster.begin(crowdWords("--time", "\(seconds)"), isShown: true))
        return other
    }

    /// Stores a backed-up session and counter on node `owner`, and returns their keys.
    private func backUpKeys(
        of owner: Int, asking number: Int
    ) throws(ConsoleError) -> (session: String, counter: String) {
        let session = try cluster.key(beginning: "session:", ownedBy: owner)
        let counter = try cluster.key(beginning: "visits:", ownedBy: owner)
        try say("Chosen keys can have a backup. Node \(owner) owns this session and this counter:")
        try cluster.show(["backup", "session:*", "visits:*", "--wait"], asking: number)
        try cluster.show(["set", session, "logged in"], asking: number)
        try cluster.show(["set", counter, "40"], asking: number)
        try cluster.show(["send", "incr \(counter) 1"], asking: number)
        return (session, counter)
    }

    /// Returns the `kiln bench` arguments for a load that sends 60 % of its requests to one key.
    ///
    /// Only 1 % of the requests are writes, because keys that are written often get no copies.
    private func crowdWords(asking numbers: [Int] = [1, 2, 3], _ more: String...) -> [String] {
        let servers = numbers.map { cluster.address($0) }.joined(separator: ",")
        return [
            "bench", "load", "--server", servers, "--clients", "24", "--key-count", "20000",
            "--keys", "hotspot:1/60", "--ratio", "1:99", "--warmup", "0", "--on-error", "continue",
        ] + more
    }

    // MARK: The end

    /// The maximum duration of the demo's final pause and of its background load, so that an
    /// unattended demo ends.
    private static let staySeconds: Int32 = 90

    /// True if the demo can read the keyboard, which it cannot while it runs in the background.
    private static var hasKeyboard: Bool {
        isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1
            && tcgetpgrp(STDIN_FILENO) == getpgrp()
    }

    /// Keeps the nodes running under load while the user inspects them.
    private func stay(asking number: Int) throws(ConsoleError) {
        guard Self.hasKeyboard else { return }
        let crowd = try cluster.begin(crowdWords("--time", "\(Self.staySeconds)"))
        // Discard earlier key presses, so that they do not end the pause.
        tcflush(STDIN_FILENO, TCIFLUSH)
        try say(
            "The load is running again. The nodes stay up for \(Self.staySeconds) seconds, or"
                + " until you press Enter:")
        try sayWhereToLook(asking: number)
        var keyboard = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        poll(&keyboard, 1, Self.staySeconds * 1_000)
        // Discard pending key presses so that they do not reach the shell. Skip this if the demo
        // has been moved to the background.
        if Self.hasKeyboard { tcflush(STDIN_FILENO, TCIFLUSH) }
        cluster.interrupt(crowd)
    }

    private func sayWhereToLook(asking number: Int) throws(ConsoleError) {
        let top = LocalCluster.typed(["top", "--server", cluster.address(number)])
        try Terminal.write("  \(cluster.dashboard(number))\n  \(top)\n")
    }

    private func say(_ text: String) throws(ConsoleError) {
        try Terminal.write("\n\(text)\n")
    }

    private func milliseconds(_ nanoseconds: Int64) -> String {
        "\(nanoseconds / 1_000_000) ms"
    }
}
