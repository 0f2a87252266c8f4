import ArgumentParser
import Console
import Glibc

/// The option that lets `kiln leave` and `kiln drain` proceed although items would be lost.
struct ForceOption: ParsableArguments {
    @Flag(help: "Proceed at a terminal even if items would be lost when the node stops.")
    var force = false

    /// Says what a node's stop would lose, and throws if a person has not confirmed that.
    func confirmStop(
        of node: String?, _ client: inout MemcachedClient, _ server: ServerAddress
    ) throws(ConsoleError) {
        guard let cost = try StopCost(of: node, asking: &client, at: server) else { return }
        let isAtTerminal = isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1
        if isAtTerminal && !force { throw .wouldLoseItems(reason: cost.text) }
        printError("kiln: warning: \(cost.text)")
    }
}
