import ArgumentParser
import Glibc

/// The option that adds columns to a table whose piped form must stay as it is for scripts.
struct WidthOption: ParsableArguments {
    @Flag(help: "Show all columns, as on a terminal, even if the output goes to a pipe or a file.")
    var wide = false

    /// True if the table gets all its columns.
    var isWide: Bool { wide || isatty(STDOUT_FILENO) == 1 }
}
