// Reads the files of /proc and /sys, and small ones that Kiln has written.
internal import Glibc

/// Returns a file as text, or nil if it can't be read; reading stops once `limitBytes` is reached.
package func readSmallFile(_ path: String, limitBytes: Int = 1 << 20) -> String? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    var bytes: [UInt8] = []
    // The kernel returns some files of /proc one page at a time.
    var page = [UInt8](repeating: 0, count: 4 << 10)
    while bytes.count < limitBytes {
        let count = read(descriptor, &page, page.count)
        guard count >= 0 else { return nil }
        if count == 0 { break }
        bytes += page[..<count]
    }
    return String(decoding: bytes, as: UTF8.self)
}

/// Returns the command line of a process, such as `self` or `1`; empty if it can't be read.
package func commandLine(ofProcess process: String) -> [String] {
    // The kernel limits the length, and ends each word with a zero byte.
    let text = readSmallFile("/proc/\(process)/cmdline", limitBytes: .max) ?? ""
    return text.utf8.split(separator: 0, omittingEmptySubsequences: false).dropLast()
        .map { String(decoding: $0, as: UTF8.self) }
}

/// This process's command line, which a preloaded library that moves the environment hides from
/// Swift.
package var processArguments: [String] {
    CommandLine.arguments.isEmpty ? commandLine(ofProcess: "self") : CommandLine.arguments
}
