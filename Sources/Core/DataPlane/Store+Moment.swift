// Looks items up as one command sees them.
import Primitives
import Storage

extension Store {
    /// Returns the item of a key, unless it is invalid or hidden from the command's address.
    @inline(__always)
    mutating func find(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) -> Item? {
        find(
            key, hash: hash, at: now.instant, notBefore: now.notBefore,
            writtenSince: now.writtenSince)
    }

    /// Like ``find(_:_:_:)``, but counts a read and decodes the fields of the reply.
    @inline(__always)
    mutating func retrieve(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) -> Retrieval {
        retrieve(
            key, hash: hash, at: now.instant, notBefore: now.notBefore,
            writtenSince: now.writtenSince)
    }
}
