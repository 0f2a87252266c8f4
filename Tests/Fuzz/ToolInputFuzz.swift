// Fuzzes the text that the tools read: traces for `kiln bench`, and the dumps and logs of the
// servers that `kiln migrate` copies from.

import TextFiles
import ToolClient

#if !FUZZING
    @testable import LoadGenerator
    @testable import Migration
#endif

/// Called by libFuzzer; the input is read both as a trace and as lines from a server.
func fuzzToolInput(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    let bytes = Array(UnsafeBufferPointer(start: start, count: count))
    checkTrace(Array(TextFile.Lines(bytes)))
    // Copy each line, so that the sanitizer detects a read past its end.
    for line in bytes.split(separator: 10) { Array(line).withUnsafeBytes(checkServerLine) }
    return 0
}

/// Checks that a trace has only operations that can be sent, or that an error names a line.
private func checkTrace(_ lines: [TextFile.Line]) {
    // One line may stand for millions of operations.
    let limit = 1_000
    var reader = TraceReader(first: limit)
    let trace: TraceFile
    do throws(TextProblem) {
        for line in lines { guard try reader.add(line) else { break } }
        trace = try reader.finish()
    } catch {
        return precondition((0...lines.count).contains(error.line), "\(error) is about no line")
    }
    precondition((1...limit).contains(trace.operationCount))
    for operation in trace.operations {
        let key = trace.key(of: operation)
        precondition((1...250).contains(key.count) && key.allSatisfy { $0 > 0x20 })
        precondition(operation.keyNumber < trace.distinctKeys && operation.valueBytes >= 0)
    }
}

private func checkServerLine(_ line: UnsafeRawBufferPointer) {
    var key: [UInt8] = []
    if DumpLine(line, key: &key) != nil { precondition((1...250).contains(key.count)) }
    key = []
    guard let event = LogLine(line, key: &key), event.kind != .gap, event.kind != .other else {
        return
    }
    precondition((1...250).contains(key.count), "an event has no key")
}

#if FUZZING
    // These replace the types around the trace reader, which need the whole load generator.

    enum OperationKind { case get, set, delete }

    /// The error of a trace that cannot be read.
    public enum LoadError: Error { case unreadableTrace(file: String, line: Int, reason: String) }

    enum LoadSettings { static let valueLimitBytes = 128 << 20 }
#endif
