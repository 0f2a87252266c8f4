import Glibc
import LoadGenerator
import ToolClient

/// The steps of `kiln demo`: three nodes, a hot key, a stampede, a node failure and a near read.
public struct Demo {
    private let cluster: LocalCluster
    private let seconds: Int
    private let timesReads: Bool

    /// Runs the demo, in which each load phase lasts `seconds`, and then stops all its processes.
    ///
    /// Pass false for `timesReads` if this executable's latencies say nothing about Kiln's.
    public static func run(seconds: Int, timesReads: Bool) throws(ConsoleError) {
        let cluster = try LocalCluster()
        defer { cluster.end() }
        try Demo(cluster: cluster, seconds: seconds, timesReads: timesReads).tell()
    }

    /// Runs the steps, each of which returns what it has found, and ends with those findings.
    private func tell() throws(ConsoleError) {
        var findings = [try tellOfCluster(), try tellOfCelebrity(), try tellOfStampede()]
        let victim = try cluster.leader()
        let other = victim == 1 ? 2 : 1
        findings += try tellOfDeath(of: victim, asking: other)
        findings += try NearDemo(cluster: cluster, timesReads: timesReads).tell(writing: other)
        try stay(asking: other)
        try say("Stopping everything. The demo has shown:")
        for finding in findings { try Terminal.write("- \(finding)\n") }
    }

    private func tellOfCluster() throws(ConsoleError) -> String {
        try Terminal.write("Starting three nodes. Watch them in a browser or another terminal:\n")
        for number in 1...3 { try cluster.start(number) }
        try cluster.awaitRing(of: 3, asking: 1)
        // A read can miss in the moment in which a hand-off moves its key.
        try cluster.awaitBalance(asking: 3)
        try sayWhereToLook(asking: 2)
        let greeting = "hello from kiln"
        try cluster.show(["set", "greeting", greeting], asking: 1, isQuiet: true)
        let isRead = try cluster.show(["get", "greeting", "--raw"], asking: 3) == greeting
        return "A key that was written through n1 was \(isRead ? "read" : "NOT read") through n3."
    }

    // MARK: A hot key

    private func tellOfCelebrity() throws(ConsoleError) -> String {
        // Store all keys before the load starts.
        cluster.finish(try cluster.begin(crowdWords("--load", "--requests", "1")))
        let beginning = LocalCluster.now
        let crowd = try cluster.begin(crowdWords("--time", "\(Int(Self.staySeconds) + seconds)"))
        let copied = try cluster.awaitCopies(asking: 1, since: beginning)
        try say("A load starts, with 60 % of its requests for one key, which Kiln copies:")
        sleep(UInt32(max(seconds, Self.settlingSeconds)))
        if let key = try cluster.hottestKey(asking: 1) {
            try Terminal.write(readers(of: key).text(styled: Terminal.isStyled))
        }
        cluster.interrupt(crowd)
        return "All three nodes served a hot key \(milliseconds(copied)) after its load began."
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

    // MARK: A stampede

    /// Lets plain clients read a key that expires, and counts their requests to the database.
    private func tellOfStampede() throws(ConsoleError) -> String {
        var settings = LoadSettings(servers: [])
        for number in 1...3 { settings.servers.append(try ServerTarget(cluster.address(number))) }
        var scenario = StampedeScenario(settings)
        // The key is filled once, and then expires once or twice.
        (scenario.originSeconds, scenario.seconds) = (0.1, seconds > 1 ? 2.6 : 1.5)
        try say(
            "\(settings.clients) clients read a key that expires every second, and ask a slow"
                + " database if they miss:")
        let result: StampedeScenario.Result
        do {
            result = try scenario.run(.plain) { _ in }
            if let error = result.error { throw error }
        } catch { return "The clients of a key that expires have FAILED: \(error)" }
        guard let later = result.fillsPerExpiry.map({ decimal($0, places: 1) }) else {
            return "The key of \(settings.clients) clients did NOT expire in time."
        }
        try Terminal.write(
            "  \(result.firstFills) queries at the first miss, from which Kiln learns, and"
                + " \(later) at each expiry\n")
        return "\(settings.clients) clients with plain get and set made \(later) queries for an"
            + " expired key."
    }

    // MARK: Failure and recovery

    /// Kills and restarts the leader under load.
    private func tellOfDeath(of victim: Int, asking other: Int) throws(ConsoleError) -> [String] {
        let (session, counter) = try backUpKeys(of: victim, asking: other)
        try say("Killing n\(victim), the leader, with kill -9 under load:")
        let crowd = try cluster.begin(crowdWords(asking: [other], "--time", "\(seconds)"))
        let beginning = LocalCluster.now
        cluster.kill(victim)
        let taken = try cluster.awaitWrites(asking: other, since: beginning)
        let values = [
            try cluster.show(["get", session, "--raw"], asking: other),
            try cluster.show(["send", "incr \(counter) 1"], asking: other),
        ]
        cluster.finish(crowd)
        try Terminal.write("The node restarts, and takes back its share of the keys.\n")
        try cluster.start(victim)
        try cluster.awaitRing(of: 3, asking: other)
        let outcome = values == ["logged in", "42"] ? "survived" : "did NOT both survive"
        return [
            "Writes succeeded again \(milliseconds(taken)) after the leader was killed.",
            "A backed-up session and counter \(outcome) their node.",
        ]
    }

    /// Stores a backed-up session and counter on node `owner`, and returns their keys.
    private func backUpKeys(
        of owner: Int, asking number: Int
    ) throws(ConsoleError) -> (session: String, counter: String) {
        let session = try cluster.key(beginning: "session:", ownedBy: owner)
        let counter = try cluster.key(beginning: "visits:", ownedBy: owner)
        try say("Chosen keys can have a backup. n\(owner) owns this session and this counter:")
        try cluster.show(
            ["backup", "session:*", "visits:*", "--wait"], asking: number, isQuiet: true)
        try cluster.show(["set", session, "logged in"], asking: number, isQuiet: true)
        try cluster.show(["set", counter, "41"], asking: number, isQuiet: true)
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
        try say("The nodes stay up under load for \(Self.staySeconds) s, or until you press Enter:")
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
