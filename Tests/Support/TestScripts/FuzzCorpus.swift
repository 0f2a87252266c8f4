// Inputs found by the fuzzer, replayed through their targets by ordinary tests.

import Foundation

/// The committed inputs of one fuzz target.
public struct FuzzCorpus: Sendable {
    /// The inputs, by the names of their files.
    public let inputs: [(name: String, bytes: [UInt8])]

    /// Reads Tests/Fuzz/Corpus/`target`; the corpus is empty if the directory is unreadable.
    public init(_ target: String) {
        let folder = URL(filePath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent()
            .appending(path: "Fuzz/Corpus/\(target)")
        let names = (try? FileManager.default.contentsOfDirectory(atPath: folder.path)) ?? []
        inputs = names.sorted().compactMap { name in
            (try? Data(contentsOf: folder.appending(path: name))).map { (name, Array($0)) }
        }
    }

    /// Runs all inputs through a target, which traps on a failure, and returns their number.
    public func replay(_ target: (UnsafePointer<UInt8>, Int) -> CInt) -> Int {
        for input in inputs {
            input.bytes.withUnsafeBufferPointer { bytes in
                if let start = bytes.baseAddress { _ = target(start, bytes.count) }
            }
        }
        return inputs.count
    }
}
