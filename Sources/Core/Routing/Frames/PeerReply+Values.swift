// Finds the values in another node's reply, so that a near node can keep copies of them.

extension PeerReply {
    /// The values in the reply to retrievals or to a meta get, up to any malformed part.
    ///
    /// The key is nil for a meta get.
    package var values: [(key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer)] {
        var values: [(key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer)] = []
        var rest = bytes[...]
        while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
            let line = rest[..<end].dropLast()
            rest = rest[(end + 1)...]
            if line.elementsEqual("END".utf8) { continue }
            let words = line.split(separator: UInt8(ascii: " "), maxSplits: 4)
            let isMeta = line.starts(with: "VA ".utf8)
            guard isMeta || line.starts(with: "VALUE ".utf8), words.count > (isMeta ? 1 : 3),
                let count = Int(String(decoding: words[isMeta ? 1 : 3], as: UTF8.self)),
                count >= 0, count <= rest.count - 2
            else { break }
            let key = isMeta ? nil : UnsafeRawBufferPointer(rebasing: words[1])
            values.append((key, UnsafeRawBufferPointer(rebasing: rest.prefix(count))))
            rest = rest.dropFirst(count + 2)
        }
        return values
    }
}
