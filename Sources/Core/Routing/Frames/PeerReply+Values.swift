// Finds the values in another node's reply, so that a near node can keep copies of them.

extension PeerReply {
    /// The values in the reply to retrievals or to a meta get, up to any malformed part.
    package var values: Values { Values(bytes: bytes) }

    /// Iterates over a reply's values without allocating.
    package struct Values: Sequence, IteratorProtocol {
        fileprivate let bytes: UnsafeRawBufferPointer
        fileprivate var offset = 0

        /// Returns the next value with its key, which is nil for a meta get.
        package mutating func next() -> (
            key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer
        )? {
            while skip("END\r\n") {}
            var key: UnsafeRawBufferPointer?
            if skip("VALUE ") {
                key = word()
                _ = word()
            } else if !skip("VA ") {
                return nil
            }
            let digits = offset
            var count = 0
            while offset < bytes.count, bytes[offset] &- 48 < 10, count <= bytes.count {
                count = count * 10 + Int(bytes[offset] &- 48)
                offset += 1
            }
            guard offset > digits, skip(" ") || skip("\r"),
                let end = bytes[offset...].firstIndex(of: UInt8(ascii: "\n")),
                end + count + 3 <= bytes.count
            else {
                offset = bytes.count
                return nil
            }
            offset = end + count + 3
            return (key, UnsafeRawBufferPointer(rebasing: bytes[end + 1..<offset - 2]))
        }

        /// Returns a key's value; `isAsked` is true if a value without a key is that one.
        ///
        /// The search continues after the previous find, as keys are usually wanted in their order.
        mutating func take(_ key: [UInt8], isAsked: Bool) -> UnsafeRawBufferPointer? {
            for _ in 0..<2 {
                while let found = next() {
                    if found.key?.elementsEqual(key) ?? isAsked { return found.value }
                }
                offset = 0
            }
            return nil
        }

        @inline(__always)
        private mutating func skip(_ text: StaticString) -> Bool {
            let count = text.utf8CodeUnitCount
            guard offset + count <= bytes.count,
                (0..<count).allSatisfy({ bytes[offset + $0] == text.utf8Start[$0] })
            else { return false }
            offset += count
            return true
        }

        /// Consumes a word and the space after it, but never the end of a line.
        private mutating func word() -> UnsafeRawBufferPointer {
            let start = offset
            while offset < bytes.count, bytes[offset] != UInt8(ascii: " "),
                bytes[offset] != UInt8(ascii: "\n")
            {
                offset += 1
            }
            defer { _ = skip(" ") }
            return UnsafeRawBufferPointer(rebasing: bytes[start..<offset])
        }
    }
}
