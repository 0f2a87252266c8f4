public import ArgumentParser
internal import CacheNode
import NodeTransport

/// A size in MiB: `-m 1024` or `-m 1024m`.
///
/// memcached ignores any unit after the number, so it reads `-m 2g` as 2 MiB. To avoid giving the
/// same option a different meaning, Kiln accepts only units that mean MiB.
struct Mebibytes: ExpressibleByArgument, Equatable {
    let bytes: Int

    init?(argument: String) {
        let number = argument.prefix { !$0.isLetter }
        let unit = argument[number.endIndex...].lowercased()
        guard ["", "m", "mb", "mi", "mib"].contains(unit), let count = Int(number), count >= 0
        else { return nil }
        let (bytes, overflow) = count.multipliedReportingOverflow(by: 1 << 20)
        guard !overflow else { return nil }
        self.bytes = bytes
    }
}

/// A size in bytes, KiB or MiB: `-I 4m`, `-I 512k`, `-I 1048576`.
struct ByteSize: ExplainedArgument, Equatable {
    let bytes: Int

    init(reading text: String) throws(InvalidValue) {
        let unit: Int
        switch text.last {
        case "k", "K": unit = 1 << 10
        case "m", "M": unit = 1 << 20
        default: unit = 1
        }
        let count = Int(unit == 1 ? text[...] : text.dropLast()) ?? -1
        let (bytes, overflow) = count.multipliedReportingOverflow(by: unit)
        guard count >= 0, !overflow else {
            throw InvalidValue("it must be a size from 1k through 1024m: bytes, KiB (k) or MiB (m)")
        }
        self.bytes = bytes
    }
}

/// A file mode in octal: `-a 770`.
struct OctalMode: ExplainedArgument, Equatable {
    let value: Int

    init(reading text: String) throws(InvalidValue) {
        guard let value = Int(text, radix: 8), value >= 0 else {
            throw InvalidValue("it must be a mode in octal, from 0 through 777")
        }
        self.value = value
    }
}

/// The character that ends a key's prefix: `-D :`.
struct PrefixDelimiter: ExplainedArgument, Equatable {
    let byte: UInt8

    init(reading text: String) throws(InvalidValue) {
        guard let byte = text.utf8.first, text.utf8.count == 1, (0x21...0x7E).contains(byte) else {
            throw InvalidValue("it must be one character that is valid in keys, such as : or /")
        }
        self.byte = byte
    }
}

/// A number of at least 1.
struct PositiveCount: ExplainedArgument, Equatable {
    let value: Int

    init(reading text: String) throws(InvalidValue) {
        guard let value = Int(text), value > 0 else {
            throw InvalidValue("it must be a number of at least 1")
        }
        self.value = value
    }
}

extension ClientProtocol: ExpressibleByArgument {}
