import ArgumentParser
import Console

/// `kiln completions`: prints a shell completion script.
struct CompletionsCommand: ParsableCommand {
    /// The supported shells.
    enum Shell: String, ExpressibleByArgument, CaseIterable {
        case bash
        case zsh
        case fish
    }

    static let configuration = CommandConfiguration(
        commandName: "completions",
        abstract: "Print a shell completion script.")

    @Argument(help: "The shell.")
    var shell: Shell

    func run() throws {
        let script = Kiln.completionScript(for: CompletionShell(rawValue: shell.rawValue) ?? .bash)
        try reporting { () throws(ConsoleError) in try Terminal.write(script) }
    }
}
