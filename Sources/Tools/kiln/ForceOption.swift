import ToolClient
import ArgumentParser
import Console
import Glibc

/// The option that lets `kiln leave`, `drain` and `restart` proceed although items would be lost.
struct ForceOption: ParsableArguments {
    @Flag(help: "Proceed at a terminal even if items would be lost.")
    var force = false

    /// Says what a node's stop would lose, and throws if a person has not confirmed that.
    func confirmStop(
        of node: String?, _ client: inout MemcachedClient, _ server: ServerTarget
    ) throws(ConsoleError) {
        guard let cost = try StopCost(of: node, asking: &client, at: server) else { return }
        try confirm(cost.text)
    }

    /// Prints a warning about a loss of items, or throws it if a person has not confirmed that.
    func confirm(_ warning: String) throws(ConsoleError) {
        let isAtTerminal = isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1
        if isAtTerminal && !force { throw .wouldLoseItems(reason: warning) }
        printError("kiln: warning: \(warning)")
    }
}
