import ArgumentParser
import Console

/// `kiln demo`: runs a cluster of three nodes in one terminal, and kills one of them.
struct DemoCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "demo",
        abstract:
            "Show a hot key, a stampede, a crash and a near node on three local nodes.",
        discussion: """
            The demo uses free ports on 127.0.0.1 and a directory under /tmp, and cleans up at the \
            end. On a terminal it first waits for Enter, so that you can explore the cluster.
            """)

    @Option(help: ArgumentHelp("Duration of each load phase.", valueName: "seconds"))
    var seconds = 4

    func validate() throws {
        guard (1...600).contains(seconds) else {
            throw ValidationError("--seconds must be from 1 through 600")
        }
    }

    func run() throws {
        if let warning = Build.warning { printError("kiln: \(warning)") }
        try reporting { () throws(ConsoleError) in
            try Demo.run(seconds: seconds, timesReads: Build.isOptimised)
        }
    }
}
