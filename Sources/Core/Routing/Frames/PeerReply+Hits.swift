// Splits another node's reply into the hits for each key.

extension PeerReply {
    /// The number of hits in the reply to one or more retrievals, up to any malformed part.
    var valueCount: Int {
        guard let start = bytes.baseAddress else { return 0 }
        var (reader, count) = (HitReader(start, bytes), 0)
        while reader.skipHit() { count &+= 1 }
        return count
    }

    /// Iterates over the hits in an owner's reply, matching them to the requested keys.
    ///
    /// Keys are compared eight bytes at a time.
    struct HitReader {
        private static let spaces: UInt64 = 0x2020_2020_2020_2020
        private static let ones: UInt64 = 0x0101_0101_0101_0101
        private static let highBits: UInt64 = 0x8080_8080_8080_8080
        /// The length of `VALUE ` before a hit's key.
        private static let headBytes = 6
        /// The length of the line ending after a value.
        private static let lineEndBytes = 2

        /// Points to the space before the next requested key.
        ///
        /// The key list ends with ``HitMerge/padding`` spaces.
        private var key: UnsafeRawPointer
        /// Points to the next unread hit in the reply.
        private var hit: UnsafeRawPointer
        private var end: UnsafeRawPointer

        init(_ keys: UnsafeRawPointer, _ hits: UnsafeRawBufferPointer) {
            key = keys
            hit = hits.baseAddress ?? keys
            end = hit + hits.count
        }

        /// Consumes and returns the hits for the next `count` keys.
        mutating func take(_ count: Int) -> UnsafeRawBufferPointer {
            let start = hit
            for _ in 0..<count { skipKey() }
            return UnsafeRawBufferPointer(start: start, count: hit - start)
        }

        /// Consumes the next hit whatever its key, and returns false if there is none.
        mutating func skipHit() -> Bool {
            let endBytes = 5
            while hit < end, hit.load(as: UInt8.self) == UInt8(ascii: "E") { hit += endBytes }
            var next = hit + Self.headBytes
            // A key is followed by at least eight bytes: ` 0 0\r\n\r\n`.
            while next + 8 <= end {
                let blank = UInt64(littleEndian: next.loadUnaligned(as: UInt64.self)) ^ Self.spaces
                let found = (blank &- Self.ones) & ~blank & Self.highBits
                if found != 0 {
                    guard let after = endOfHit(next + found.trailingZeroBitCount >> 3 + 1) else {
                        break
                    }
                    hit = after
                    return true
                }
                next += 8
            }
            return false
        }

        private mutating func skipKey() {
            let begin = key + 1
            let other = hit + Self.headBytes
            var offset = 0
            var isSame = true
            while true {
                let asked = UInt64(
                    littleEndian: begin.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
                // Find the first space in these eight bytes. This bit trick can flag false matches,
                // but only after the first real one.
                let blank = asked ^ Self.spaces
                let found = (blank &- Self.ones) & ~blank & Self.highBits
                if isSame {
                    if other + offset + 8 > end {
                        isSame = false
                    } else {
                        let answered = UInt64(
                            littleEndian: other.loadUnaligned(
                                fromByteOffset: offset, as: UInt64.self))
                        // Compare up to and including the space, or all eight bytes if there is
                        // none.
                        let mask = found == 0 ? .max : found ^ (found &- 1)
                        isSame = (asked ^ answered) & mask == 0
                    }
                }
                if found != 0 {
                    offset += found.trailingZeroBitCount >> 3
                    break
                }
                offset += 8
            }
            key = begin + offset
            guard isSame else { return }
            if let next = endOfHit(other + offset + 1) {
                hit = next
            } else {
                // Treat a truncated hit and everything after it as misses.
                end = hit
            }
        }

        /// Returns the end of the hit whose flags start at `flags`, or nil if it is truncated.
        private func endOfHit(_ flags: UnsafeRawPointer) -> UnsafeRawPointer? {
            var next = flags
            while next < end, next.load(as: UInt8.self) > UInt8(ascii: " ") { next += 1 }
            next += 1
            var size = 0
            while next < end {
                let digit = Int(next.load(as: UInt8.self)) &- 48
                if digit < 0 { break }
                size = size &* 10 &+ digit
                next += 1
            }
            // Skip the CAS in a reply to `gets`.
            while next < end, next.load(as: UInt8.self) != UInt8(ascii: "\n") { next += 1 }
            next += 1
            guard size >= 0, size <= end - next - Self.lineEndBytes else { return nil }
            return next + size + Self.lineEndBytes
        }
    }
}
