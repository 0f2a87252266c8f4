import Glibc

/// Writes `text` and `end` to standard error.
func printError(_ text: String, end: String = "\n") {
    var text = text + end
    text.withUTF8 { bytes in _ = write(STDERR_FILENO, bytes.baseAddress, bytes.count) }
}
