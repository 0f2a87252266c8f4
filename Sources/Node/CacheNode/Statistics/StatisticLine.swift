// Formats statistics as memcached's `STAT <name> <value>` lines.
internal import Primitives

extension ByteWriter {
    /// Appends `STAT <name> <value>` with a whole number.
    mutating func appendStatistic(_ name: StaticString, _ value: UInt64) {
        append("STAT ")
        append(name)
        append(UInt8(ascii: " "))
        append(decimal: value)
        append("\r\n")
    }

    /// Appends `STAT <name> <value>` for each line.
    mutating func appendStatistics(_ lines: ArraySlice<StatisticLines.Line>) {
        for (name, value) in lines { append(text: "STAT \(name) \(value)\r\n") }
    }

    /// Appends `STAT <name> <value>`, clamping to 0 because a gauge can briefly be negative.
    mutating func appendStatistic(_ name: StaticString, _ value: Int) {
        appendStatistic(name, UInt64(max(0, value)))
    }

    /// Appends `STAT <name> <value>` with a word.
    mutating func appendStatistic(_ name: StaticString, text: String) {
        append("STAT ")
        append(name)
        append(UInt8(ascii: " "))
        append(text: text)
        append("\r\n")
    }

    /// Appends `STAT <name> yes` or `no`.
    mutating func appendStatistic(_ name: StaticString, flag: Bool) {
        appendStatistic(name, text: flag ? "yes" : "no")
    }

    /// Appends seconds with six decimals, as memcached shows CPU time.
    mutating func appendStatistic(_ name: StaticString, seconds: Int, microseconds: Int) {
        append("STAT ")
        append(name)
        append(UInt8(ascii: " "))
        append(decimal: UInt64(max(0, seconds)))
        append(UInt8(ascii: "."))
        var divisor = 100_000
        while divisor > 0 {
            append(UInt8(ascii: "0") + UInt8(microseconds / divisor % 10))
            divisor /= 10
        }
        append("\r\n")
    }

    /// Appends `STAT <class>:<name> <value>` or, with a group, `STAT <group>:<class>:<name>
    /// <value>`.
    mutating func appendClassStatistic(
        _ name: StaticString, _ value: UInt64, group: StaticString = ""
    ) {
        append("STAT ")
        append(group)
        append(decimal: UInt64(ItemClass.only))
        append(UInt8(ascii: ":"))
        append(name)
        append(UInt8(ascii: " "))
        append(decimal: value)
        append("\r\n")
    }
}

/// The single slab class that Kiln reports in place of memcached's size classes.
enum ItemClass {
    /// The class of every item, in every reply that names one.
    static let only = 1
    /// The exclusive upper bound of memcached's class numbers; higher numbers are rejected.
    static let limit = 64
}

/// The table's lines for one reply, which puts computed lines between them.
struct StatisticLines {
    typealias Line = (name: String, value: UInt64)

    /// The lines that have not been taken.
    private(set) var rest: ArraySlice<Line>

    /// Lists the statistics that have a name in this reply.
    init(_ totals: NodeTotals, named name: (Statistic) -> String?) {
        rest = Statistic.table.compactMap { row in name(row).map { ($0, totals[row]) } }[...]
    }

    /// Removes and returns the lines up to and including the one with this name.
    mutating func take(through name: String) -> ArraySlice<Line> {
        guard let last = rest.firstIndex(where: { $0.name == name }) else {
            preconditionFailure("\(name) is not among the remaining statistics")
        }
        defer { rest = rest[(last + 1)...] }
        return rest[...last]
    }
}
