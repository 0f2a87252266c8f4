// Checks our encoding against the schemas in proto/ with protoc. Only field numbers are sent, so a
// wrong number would pass our own round-trip tests.

import Foundation

/// One schema, and the fields that tests have compared with it.
public final class SchemaCheck {
    /// A difference between what was written and the schema.
    public struct Difference: Error, CustomStringConvertible {
        /// The difference, in words.
        public let description: String
    }

    private static let folder = URL(filePath: #filePath)
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().appending(path: "proto")

    private let file: String
    private let package: String
    /// The types of all fields, by their messages.
    private let fields: [String: [String: String]]
    private var met: Set<String> = []

    /// Reads a schema.
    public init(_ file: String) throws {
        self.file = file
        let text = try String(contentsOf: Self.folder.appending(path: file), encoding: .utf8)
        package = text.firstMatch(of: /package ([\w.]+);/).map { String($0.1) } ?? ""
        fields = Self.fields(of: text)
    }

    private static func fields(of text: String) -> [String: [String: String]] {
        var fields: [String: [String: String]] = [:]
        // The blocks that enclose the current line; nil for a block that is not part of a message.
        var blocks: [String?] = []
        for line in text.split(separator: "\n") {
            let code = line.split(separator: "//", omittingEmptySubsequences: false)[0]
                .trimmingCharacters(in: .whitespaces)
            if let message = code.wholeMatch(of: /message (\w+) \{\}?/) {
                fields[String(message.1)] = [:]
                if !code.hasSuffix("}") { blocks.append(String(message.1)) }
            } else if code.hasSuffix("{") {
                blocks.append(code.hasPrefix("oneof") ? blocks.last ?? nil : nil)
            } else if code == "}" {
                blocks.removeLast()
            } else if case let message?? = blocks.last,
                let field = code.firstMatch(of: /([\w.]+) (\w+) = \d+;/)
            {
                fields[message]?[String(field.2)] = String(field.1)
            }
        }
        return fields
    }

    /// The fields that no checked message has contained yet, as `Message.field`.
    public var unmet: [String] {
        fields.flatMap { message, fields in fields.keys.map { "\(message).\($0)" } }
            .filter { !met.contains($0) }.sorted()
    }

    /// Returns a message after protoc has decoded and re-encoded it.
    ///
    /// - Throws: ``Difference`` if the schema lacks one of its fields.
    public func pass(_ bytes: [UInt8], as message: String) throws -> [UInt8] {
        let text = try run("--decode", message, bytes)
        try note(text, message)
        return try run("--encode", message, text)
    }

    /// Returns the bytes of a message in the compiler's text form.
    public func encode(_ text: String, as message: String) throws -> [UInt8] {
        let bytes = try run("--encode", message, Array(text.utf8))
        try note(try run("--decode", message, bytes), message)
        return bytes
    }

    /// Records the fields of a message in text form, which has one field per line.
    private func note(_ text: [UInt8], _ message: String) throws {
        var types = [message]
        for line in String(decoding: text, as: UTF8.self).split(separator: "\n") {
            let field = String(line.drop { $0 == " " }.prefix { $0 != ":" && $0 != " " })
            guard field != "}" else {
                types.removeLast()
                continue
            }
            let type = types[types.count - 1]
            // The compiler shows a field that the schema lacks by its number.
            guard field.first?.isNumber != true else {
                throw Difference(description: "\(type) has no field \(field) in \(file)")
            }
            met.insert("\(type).\(field)")
            if line.hasSuffix("{") {
                types.append(
                    fields[type]?[field]?.split(separator: ".").last.map { String($0) } ?? "")
            }
        }
    }

    private func run(_ option: String, _ message: String, _ input: [UInt8]) throws -> [UInt8] {
        let folder = FileManager.default.temporaryDirectory
            .appending(path: "kiln-protoc-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let (inputFile, outputFile) = (
            folder.appending(path: "input"), folder.appending(path: "output")
        )
        try Data(input).write(to: inputFile)
        try Data().write(to: outputFile)
        let process = Process()
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = [
            "protoc", "--proto_path=\(Self.folder.path)", "\(option)=\(package).\(message)", file,
        ]
        process.standardInput = try FileHandle(forReadingFrom: inputFile)
        process.standardOutput = try FileHandle(forWritingTo: outputFile)
        try process.run()
        process.waitUntilExit()
        guard process.terminationStatus == 0 else {
            throw Difference(description: "protoc \(option): is protobuf-compiler installed?")
        }
        return Array(try Data(contentsOf: outputFile))
    }
}
