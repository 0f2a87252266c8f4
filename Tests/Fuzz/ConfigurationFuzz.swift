// Fuzzes the configuration file: any text is parsed to its end, and each error names an existing
// line.

import TextFiles

#if canImport(kiln)
    @testable import kiln
#endif

/// Called by libFuzzer.
func fuzzConfiguration(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    let bytes = Array(UnsafeBufferPointer(start: start, count: count))
    guard let text = try? TextFile(bytes) else { return 0 }
    let file = ConfigurationFile(path: "fuzz", text: text)
    let lines = text.lines.reduce(0) { count, _ in count + 1 }
    for problem in file.problems { precondition((1...lines).contains(problem.line)) }
    for entry in file.entries {
        precondition((1...lines).contains(entry.line))
        precondition(!entry.value.contains { "\r\n".contains($0) }, "a value of two lines")
    }
    return 0
}

#if FUZZING
    /// Replaces the translation of memcached.conf, which needs the whole command line parser.
    enum MemcachedFile {
        static func translation(of lines: [String]) -> [String]? { nil }
    }

    /// Replaces the table of options for the same reason, with a name that the fuzzer finds soon.
    enum ServeOption {
        enum Kind { case list }
        static let all: [(name: String, kind: Kind)] = [("l", .list)]
    }
#endif
