// Identifies arcs in a way that stays valid from one routing table to the next.

import Primitives

/// The position or key that delimits an arc and identifies it.
///
/// On a ring, an arc runs clockwise up to and including its mark. Under range placement, an arc
/// starts at its mark and includes it. Either way the mark is inside the arc, so two tables with
/// different marks can be compared by looking up each mark in both.
public enum ArcMark: Hashable, Sendable {
    /// The arc's last ring position, used with `xxh3` and `ketama` placement.
    case position(UInt64)
    /// The arc's first key, used with `range` placement; empty for the first arc.
    case boundary([UInt8])
}

extension ArcMark: Comparable {
    /// Orders positions clockwise, and boundaries by their bytes.
    public static func < (lhs: ArcMark, rhs: ArcMark) -> Bool {
        switch (lhs, rhs) {
        case (.position(let left), .position(let right)): left < right
        case (.boundary(let left), .boundary(let right)): left.lexicographicallyPrecedes(right)
        case (.position, .boundary): true
        case (.boundary, .position): false
        }
    }
}

extension ArcMark: CustomStringConvertible {
    /// The position in hexadecimal, or the key.
    public var description: String {
        switch self {
        case .position(let position): "0x\(String(position, radix: 16))"
        case .boundary(let bytes): "\"\(String(decoding: bytes, as: UTF8.self))\""
        }
    }
}

/// A value that applies to one arc.
protocol Marked {
    /// The mark of the arc.
    var mark: ArcMark { get }
}

extension ArcMark: Marked {
    var mark: ArcMark { self }
}

extension Array where Element: Marked {
    /// Returns the index of the element whose arc contains `mark`.
    ///
    /// - Precondition: The array is sorted by mark and is not empty. Under `range`, its first
    ///   element is at the start of the key space.
    func index(covering mark: ArcMark) -> Int {
        index(covering: mark, firstNotBefore: firstIndex(notBefore: mark))
    }

    private func index(covering mark: ArcMark, firstNotBefore next: Int) -> Int {
        switch mark {
        case .position: return next < count ? next : 0
        case .boundary:
            let isHere = next < count && self[next].mark == mark
            return isHere ? next : Swift.max(0, next - 1)
        }
    }

    /// Returns, for each of the sorted `marks`, the index of the element whose arc contains it.
    ///
    /// This takes a single pass over both arrays.
    func indices(covering marks: [ArcMark]) -> [Int] {
        var next = 0
        return marks.map { mark in
            while next < count && self[next].mark < mark { next += 1 }
            return index(covering: mark, firstNotBefore: next)
        }
    }

    /// Returns the elements sorted by mark.
    ///
    /// A sorted array keeps its storage, so that comparing it with its origin takes no time.
    func sortedByMark() -> Self {
        let isSorted = indices.dropFirst().allSatisfy { self[$0 - 1].mark <= self[$0].mark }
        return isSorted ? self : sorted { $0.mark < $1.mark }
    }

    /// Returns the index of the element with exactly this mark.
    func index(of mark: ArcMark) -> Int? {
        let next = firstIndex(notBefore: mark)
        return next < count && self[next].mark == mark ? next : nil
    }

    private func firstIndex(notBefore mark: ArcMark) -> Int {
        partitioningIndex { $0.mark >= mark }
    }
}
