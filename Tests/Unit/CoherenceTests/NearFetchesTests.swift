// A near node's history of reads, its fetches and its releases.
import Primitives
import Testing

@testable import Coherence

extension NearFetches {
    fileprivate mutating func begin(
        _ hash: KeyHash, session: UInt64 = 1, isHot: Bool = false
    ) -> UInt64? {
        var fetch = NearFetch(session: session, key: [1])
        fetch.isHot = isHot
        return begin(Pending(fetch, cell: 2, region: 0, since: at(0)), hash)?.number
    }

    fileprivate mutating func completes(_ number: UInt64?, _ hash: KeyHash) -> Bool {
        complete(NearGrant(number: number ?? 0, hash: hash)) != nil
    }
}

@Suite struct NearFetchesTests {
    @Test("reads are remembered for one to two windows of other keys, however long that takes")
    func remembersReads() {
        var history = ReadHistory(window: 1_000, secret: 5)
        #expect((0..<5).map { _ in history.count(apple) } == [0, 1, 2, 3, 3])
        history.remember(pear)
        var random = SeededGenerator(seed: 1)
        for _ in 0..<1_500 { history.count(KeyHash(value: random.next())) }
        #expect(history.count(pear) == 1)
        let mistaken = (0..<1_000).count { _ in history.count(KeyHash(value: random.next())) > 0 }
        #expect(mistaken < 33)
        #expect(history.count(apple) == 0)
    }

    @Test("a grant counts only for the fetch that is registered")
    func matchesGrants() {
        var fetches = NearFetches(window: 64, secret: 1)
        let first = fetches.begin(apple)
        #expect(fetches.begin(apple) == nil)
        fetches.invalidate(apple, wasRead: false)
        let second = fetches.begin(apple)
        #expect(fetches.completes(first, apple) == false)
        #expect(fetches.noteWrite(apple) == true)
        #expect(fetches.completes(second, apple) == false)
        _ = fetches.begin(apple)
        let renewed = fetches.begin(apple, session: 2)
        #expect(fetches.completes(renewed, apple) == true)
    }

    @Test("a key is released only while it is neither held nor being fetched")
    func releasesDropped() {
        var fetches = NearFetches(window: 64, secret: 1)
        let (plum, number) = (KeyHash(value: 0xC), fetches.begin(apple))
        for hash in [apple, pear, plum] { fetches.drop(hash, cell: 2) }
        #expect(fetches.takeDropped { $0 == pear } == [2: [plum.value]])
        #expect(fetches.release([plum.value], session: 1).number > number ?? .max)
        fetches.expire(at: at(999))
        #expect(fetches.takeDropped { _ in false }.isEmpty == true)
        fetches.expire(at: at(1_000))
        #expect(fetches.takeDropped { _ in false } == [2: [apple.value]])
    }

    @Test("fetches in flight and dropped keys have limits")
    func hasLimits() {
        var fetches = NearFetches(window: 64, secret: 1)
        for key in 0...NearFetches.droppedLimit {
            fetches.drop(KeyHash(value: UInt64(key)), cell: 0)
        }
        #expect(fetches.takeDropped { _ in false }[0]?.count == NearFetches.droppedLimit)
        let begun = (0...NearFetches.pendingLimit).count {
            fetches.begin(KeyHash(value: UInt64($0))) != nil
        }
        #expect(begun == NearFetches.pendingLimit)
    }

    @Test("a node whose copies cost more than they save asks only for hot keys, until it has paid")
    func keepsBudget() {
        var fetches = NearFetches(window: 64, secret: 1)
        for _ in 0..<10_000 { fetches.invalidate(pear, wasRead: false) }
        #expect(fetches.begin(apple) == nil)
        #expect(fetches.begin(pear, isHot: true) != nil)
        fetches.noteHits(255)
        for _ in 1..<NearFetches.price { _ = fetches.noteMiss(apple) }
        #expect(fetches.begin(apple) == nil)
        _ = fetches.noteMiss(apple)
        #expect(fetches.begin(apple) != nil)
        fetches.noteHits(.max)
        for _ in 0...8_192 { fetches.invalidate(pear, wasRead: false) }
        #expect(fetches.begin(pear) == nil)
    }

    @Test(
        "a copy expires before its item, and has a lifetime of its own",
        arguments: [
            (NearGrant.Kind.value, Int64?(milliseconds(1_000)), 990.0), (.value, nil, 3_564_000),
            (.value, .max, 3_564_000), (.value, -5, 0), (.miss, nil, 59_400),
        ])
    func expiresEarly(kind: NearGrant.Kind, left: Int64?, end: Double) {
        var grant = NearGrant(number: 1, hash: apple)
        (grant.kind, grant.nanosecondsLeft) = (kind, left)
        let fetch = NearFetch(session: 1, key: [1])
        #expect(
            NearFetches.Pending(fetch, cell: 0, region: 0, since: at(0)).expiry(of: grant)
                == at(end))
    }

    // MARK: Notes

    /// A note in which every field is set.
    static let note: NearNote = {
        var (note, fetch) = (
            NearNote(), NearFetch(session: .max, key: Array(repeating: 9, count: 250))
        )
        (fetch.number, fetch.keepsMiss, fetch.isHot) = (.max, true, true)
        var grant = NearGrant(number: .max, hash: KeyHash(value: .max))
        (grant.kind, grant.refusal, grant.flags, grant.cas) = (.miss, .directoryFull, .max, .max)
        (grant.nanosecondsLeft, grant.valueCount, grant.hasBinaryKey) = (.max, .max, true)
        (note.fetches, note.grants) = ([fetch], [grant])
        note.release = NearRelease(number: .max, session: .max, hashes: [.max])
        note.release?.reads = 15
        return note
    }()

    @Test("the largest note fits its frame's header, and a longer list is refused")
    func limitsNotes() throws {
        var note = Self.note
        note.fetches = Array(repeating: note.fetches[0], count: NearNote.limit)
        note.grants = Array(repeating: note.grants[0], count: NearNote.limit)
        #expect(note.protobuf.count <= UInt16.max)
        #expect(try NearNote(protobuf: note.protobuf) == note)
        var (fetches, grants, release) = (note, note, note)
        fetches.fetches += Self.note.fetches
        grants.grants += Self.note.grants
        release.release?.hashes = Array(repeating: 1, count: NearRelease.limit + 1)
        for long in [fetches, grants, release] {
            #expect(throws: ProtobufError.self) { try NearNote(protobuf: long.protobuf) }
        }
    }
}
