import ArgumentParser
import CacheNode

/// The options that let items survive a restart.
struct SurvivalOptions: ParsableArguments {
    @Option(
        name: [.customShort("e"), .customLong("memory-file")],
        help: ArgumentHelp(
            "File to keep items in, so that they survive the process; in memory, as /dev/shm/kiln"
                + " is, or the word systemd for one that it keeps.", valueName: "path"))
    var memoryFile: String?

    @Option(
        help: ArgumentHelp(
            "Write items to this file when the node is told to stop, the most read first; the next"
                + " start reads them back, once.", valueName: "path"))
    var saveTo: String?

    @Option(
        help: ArgumentHelp(
            "How long that may take: what is not written by then is lost. (default: 10)",
            valueName: "seconds"))
    var saveTimeout: Int?

    func apply(to node: inout NodeConfiguration) {
        node.memoryFile = memoryFile
        node.saveFile = saveTo
        if let saveTimeout { node.saveSeconds = saveTimeout }
    }
}
