// A holder's copies: only its own fetches create them; invalidations and session ends remove them.
import Primitives
import Synchronization
import Testing

@testable import Coherence

@Suite struct RemoteCopiesTests {
    private var remoteCopies = RemoteCopies()
    private let key: [UInt8] = [1, 2, 3]

    /// A copy of `key`, fetched at 0 ms.
    private mutating func store(
        _ hash: KeyHash = apple, owner: Int32 = 1, session: UInt64 = 7, bytes: Int = 10
    ) -> Bool {
        guard
            let fetch = remoteCopies.register(key, hash, owner: owner, session: session, at: at(0))
        else { return false }
        return remoteCopies.complete(
            hash, fetch: fetch, session: session, byteCount: bytes, at: at(1)) != nil
    }

    @Test("nothing is there in the beginning, and nothing is forgotten")
    mutating func beginsEmpty() {
        #expect(
            remoteCopies.session(key, apple) == nil && remoteCopies.count == 0
                && remoteCopies.byteCount == 0)
        #expect(remoteCopies.remove(apple) == nil)
        #expect(remoteCopies.sweep(at: at(0)) { _, _ in true }.isEmpty)
    }

    @Test("a copy is there when its fetch was answered, and not before")
    mutating func isThereWhenAnswered() throws {
        let fetch = try remoteCopies.fetch(key, apple, owner: 4, session: 7, at: at(5))
        #expect(remoteCopies.session(key, apple) == nil && remoteCopies.count == 1)
        let asked = remoteCopies.complete(apple, fetch: fetch, session: 7, byteCount: 10, at: at(9))
        #expect(asked == at(5))
        #expect(remoteCopies.session(key, apple) == 7 && remoteCopies.byteCount == 10)
        #expect(remoteCopies.find(key.span.bytes, apple)?.owner == 4)
    }

    @Test("keys of one hash are told apart when they are read")
    mutating func tellsKeysApart() {
        #expect(store() == true)
        for other in [[1, 2], [1, 2, 4], [1, 2, 3, 4], []] as [[UInt8]] {
            #expect(remoteCopies.session(other, apple) == nil)
        }
        #expect(remoteCopies.session(key, pear) == nil)
        // A fetch of another key with the same hash takes the place.
        #expect(remoteCopies.register([9], apple, at: at(2)) != nil)
        #expect(remoteCopies.session(key, apple) == nil && remoteCopies.byteCount == 0)
    }

    @Test("a copy that nobody asked for is not kept")
    mutating func keepsNothingUnasked() {
        #expect(remoteCopies.complete(apple, fetch: 1, session: 7, byteCount: 1, at: at(0)) == nil)
        #expect(remoteCopies.count == 0)
    }

    @Test("an answer counts for its fetch and its session only")
    mutating func countsForItsFetch() throws {
        let fetch = try remoteCopies.fetch(key, apple, at: at(0))
        for (number, session) in [(fetch + 1, UInt64(7)), (0, 7), (fetch, 8), (fetch, 0)] {
            #expect(
                remoteCopies.complete(
                    apple, fetch: number, session: session, byteCount: 1, at: at(1))
                    == nil)
        }
        #expect(
            remoteCopies.complete(pear, fetch: fetch, session: 7, byteCount: 1, at: at(1)) == nil)
        #expect(remoteCopies.session(key, apple) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: fetch, session: 7, byteCount: 1, at: at(1)) != nil)
        // And once.
        #expect(
            remoteCopies.complete(apple, fetch: fetch, session: 7, byteCount: 1, at: at(1)) == nil)
        #expect(remoteCopies.byteCount == 1)
    }

    @Test("an order ends the copy and gives its key")
    mutating func forgetsCopies() {
        #expect(store() == true)
        #expect(remoteCopies.remove(apple)?.key == key)
        #expect(
            remoteCopies.session(key, apple) == nil && remoteCopies.count == 0
                && remoteCopies.byteCount == 0)
        #expect(remoteCopies.remove(apple) == nil)
    }

    @Test("an order ends a fetch under way: its answer is not kept, a later fetch's is")
    mutating func forgetsFetches() throws {
        let first = try remoteCopies.fetch(key, apple, at: at(0))
        #expect(remoteCopies.remove(apple) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: first, session: 7, byteCount: 1, at: at(1)) == nil)
        let second = try remoteCopies.fetch(key, apple, at: at(1))
        #expect(second != first)
        #expect(
            remoteCopies.complete(apple, fetch: first, session: 7, byteCount: 1, at: at(2)) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: second, session: 7, byteCount: 1, at: at(2))
                == at(1))
    }

    @Test("an answer is kept however long it took: large values take a while")
    mutating func fetchesTakeTheirTime() throws {
        let fetch = try remoteCopies.fetch(key, apple, at: at(0))
        #expect(
            remoteCopies.complete(apple, fetch: fetch, session: 7, byteCount: 1, at: at(1_500))
                == at(0))
        #expect(remoteCopies.session(key, apple) == 7)
    }

    @Test("what storage had no room for is not asked for again at once, and takes no bytes")
    mutating func givesUp() throws {
        #expect(store() == true)
        remoteCopies.giveUp(apple, at: at(2))
        #expect(remoteCopies.session(key, apple) == nil && remoteCopies.byteCount == 0)
        #expect(remoteCopies.register(key, apple, at: at(4_000)) == nil)
        #expect(remoteCopies.register(key, apple, at: at(5_002)) != nil)
    }

    @Test("one fetch of a key is under way at a time, for a second")
    mutating func fetchesOnce() throws {
        let first = try remoteCopies.fetch(key, apple, at: at(0))
        #expect(remoteCopies.register(key, apple, at: at(1_000) + -1) == nil)
        #expect(remoteCopies.register(key, pear, at: at(1)) != nil)
        let second = try remoteCopies.fetch(key, apple, at: at(1_000))
        #expect(second > first)
        let late = at(1_001)
        #expect(
            remoteCopies.complete(apple, fetch: first, session: 7, byteCount: 1, at: late) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: second, session: 7, byteCount: 1, at: late) != nil)
    }

    @Test("a fetch in another session takes the place of one under way")
    mutating func anotherSessionTakesOver() throws {
        let first = try remoteCopies.fetch(key, apple, session: 7, at: at(0))
        let second = try remoteCopies.fetch(key, apple, session: 8, at: at(1))
        #expect(
            remoteCopies.complete(apple, fetch: first, session: 7, byteCount: 1, at: at(2)) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: second, session: 7, byteCount: 1, at: at(2)) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: second, session: 8, byteCount: 1, at: at(2)) != nil)
        #expect(remoteCopies.session(key, apple) == 8)
    }

    @Test("a fetch of another key of the same hash takes the place of one under way")
    mutating func anotherKeyTakesOver() throws {
        let first = try remoteCopies.fetch(key, apple, at: at(0))
        let second = try remoteCopies.fetch([9], apple, at: at(1))
        #expect(
            remoteCopies.complete(apple, fetch: first, session: 7, byteCount: 1, at: at(2)) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: second, session: 7, byteCount: 1, at: at(2)) != nil)
        #expect(remoteCopies.session([9], apple) == 7 && remoteCopies.session(key, apple) == nil)
    }

    @Test("a copy of an older session makes room for a new fetch, and is read no more")
    mutating func replacesOldCopies() {
        #expect(store(session: 7, bytes: 10) == true)
        #expect(store(session: 8, bytes: 4) == true)
        #expect(
            remoteCopies.session(key, apple) == 8 && remoteCopies.byteCount == 4
                && remoteCopies.count == 1)
    }

    @Test("what was refused is asked for again after 2 ms, and not before")
    mutating func waitsAfterARefusal() throws {
        let fetch = try remoteCopies.fetch(key, apple, at: at(0))
        remoteCopies.refuse(apple, fetch: fetch, at: at(10))
        #expect(remoteCopies.session(key, apple) == nil && remoteCopies.byteCount == 0)
        #expect(remoteCopies.register(key, apple, at: at(12) + -1) == nil)
        #expect(remoteCopies.register(key, apple, at: at(12)) != nil)
    }

    @Test("a refusal counts for its fetch only")
    mutating func refusesItsFetch() throws {
        let fetch = try remoteCopies.fetch(key, apple, at: at(0))
        remoteCopies.refuse(apple, fetch: fetch + 1, at: at(1))
        remoteCopies.refuse(pear, fetch: fetch, at: at(1))
        #expect(remoteCopies.register(key, apple, at: at(4)) == nil)
        #expect(
            remoteCopies.complete(apple, fetch: fetch, session: 7, byteCount: 1, at: at(5)) != nil)
        // A copy that is there is not refused any more.
        remoteCopies.refuse(apple, fetch: fetch, at: at(6))
        #expect(remoteCopies.session(key, apple) == 7 && remoteCopies.byteCount == 1)
    }

    @Test("a shard has 1,024 copies and fetches and no more; known ones are fetched again")
    mutating func copiesAreLimited() {
        for number in 0..<UInt64(RemoteCopies.copyLimit) {
            #expect(remoteCopies.register(key, KeyHash(value: number), at: at(0)) != nil)
        }
        #expect(RemoteCopies.copyLimit == 1_024 && remoteCopies.count == 1_024)
        let (known, new) = (KeyHash(value: 5), KeyHash(value: 9_999))
        #expect(remoteCopies.register(key, new, at: at(0)) == nil)
        #expect(remoteCopies.register(key, known, session: 8, at: at(0)) != nil)
        _ = remoteCopies.remove(known)
        #expect(remoteCopies.register(key, new, at: at(0)) != nil)
    }

    @Test("keys that are fetched with their arc leave half of the room to hot ones")
    mutating func arcsLeaveRoom() {
        let key = key
        for number in 0..<UInt64(RemoteCopies.copyLimit) {
            _ = remoteCopies.register(
                key.span.bytes, KeyHash(value: number), owner: 0, session: 7, isOfArc: true,
                at: at(0))
        }
        #expect(remoteCopies.count == RemoteCopies.copyLimit / 2)
        #expect(remoteCopies.register(key, KeyHash(value: 9_999), at: at(0)) != nil)
        remoteCopies = RemoteCopies(byteLimit: 20)
        #expect(store(apple, bytes: 10) == true)
        let refused = remoteCopies.register(
            key.span.bytes, pear, owner: 0, session: 7, isOfArc: true, at: at(0))
        #expect(refused == nil)
        #expect(remoteCopies.register(key, pear, at: at(0)) != nil)
    }

    @Test("bytes of copies are limited: what does not fit is not kept, and nothing more fetched")
    mutating func bytesAreLimited() throws {
        remoteCopies = RemoteCopies(byteLimit: 20)
        #expect(store(apple, bytes: 15) == true)
        let fetch = try remoteCopies.fetch(key, pear, at: at(0))
        #expect(
            remoteCopies.complete(pear, fetch: fetch, session: 7, byteCount: 6, at: at(1)) == nil)
        #expect(remoteCopies.session(key, pear) == nil && remoteCopies.byteCount == 15)
        #expect(
            remoteCopies.complete(pear, fetch: fetch, session: 7, byteCount: 5, at: at(1)) != nil)
        #expect(remoteCopies.byteCount == 20)
        #expect(remoteCopies.register(key, KeyHash(value: 9), at: at(1)) == nil)
        _ = remoteCopies.remove(apple)
        #expect(remoteCopies.register(key, KeyHash(value: 9), at: at(1)) != nil)
    }

    @Test("a value that there is no room for is not asked for again at once")
    mutating func leavesLargeValuesAlone() throws {
        remoteCopies = RemoteCopies(byteLimit: 20)
        let fetch = try remoteCopies.fetch(key, apple, at: at(0))
        #expect(
            remoteCopies.complete(apple, fetch: fetch, session: 7, byteCount: 21, at: at(1)) == nil)
        #expect(remoteCopies.sweep(at: at(4_999)) { _, _ in false }.isEmpty)
        #expect(remoteCopies.register(key, apple, at: at(4_999)) == nil)
        #expect(remoteCopies.register(key, apple, at: at(5_000)) != nil)
    }

    @Test("a copy that is to be fetched anew, and finds no room, counts until it is forgotten")
    mutating func countsOnce() {
        remoteCopies = RemoteCopies(byteLimit: 20)
        #expect(store(bytes: 8) == true && store(pear, bytes: 11) == true)
        for _ in 0..<3 {
            let asked = remoteCopies.register(key, apple, session: 8, isOfArc: true, at: at(2))
            #expect(asked == nil && remoteCopies.byteCount == 19)
        }
    }

    private static let shared = Atomic<Int>(0)

    @Test("shelves that share their room count together")
    mutating func sharesItsRoom() {
        let budget = RemoteCopies.Budget {
            Self.shared.wrappingAdd($0, ordering: .relaxed).newValue
        }
        remoteCopies = RemoteCopies(byteLimit: 20)
        remoteCopies.budget = budget
        var other = RemoteCopies(byteLimit: 20)
        other.budget = budget
        #expect(store(bytes: 15) == true)
        #expect(other.register(key, pear, at: at(1)) != nil)
        #expect(store(pear, bytes: 6) == false)
        _ = remoteCopies.remove(apple)
        _ = remoteCopies.remove(pear)
        #expect(store(pear, bytes: 20) == true)
        #expect(other.register(key, apple, at: at(1)) == nil, "nothing is left")
        _ = remoteCopies.remove(pear)
        #expect(Self.shared.load(ordering: .relaxed) == 0)
    }

    @Test("a copy is fetched anew after a minute")
    mutating func growsOld() {
        #expect(store() == true)
        #expect(remoteCopies.sweep(at: at(59_999)) { _, _ in false }.isEmpty)
        #expect(remoteCopies.sweep(at: at(60_000)) { _, _ in false }.count == 1)
        #expect(remoteCopies.count == 0)
    }

    @Test("a sweep forgets copies and fetches of sessions that are over, in the order of hashes")
    mutating func sweeps() throws {
        for (number, session) in [(5, 7), (3, 7), (9, 7), (4, 8)] as [(UInt64, UInt64)] {
            #expect(store(KeyHash(value: number), session: session) == true)
        }
        #expect(store(KeyHash(value: 6), owner: 2, session: 7) == true)
        let fetch = try remoteCopies.fetch(key, apple, session: 7, at: at(2))
        let gone = remoteCopies.sweep(at: at(2)) { owner, session in owner == 1 && session == 7 }
        #expect(gone.map(\.hash.value) == [3, 5, 9] && gone.allSatisfy { $0.key == key })
        #expect(remoteCopies.count == 2 && remoteCopies.byteCount == 20)
        #expect(remoteCopies.session(key, KeyHash(value: 4)) == 8)
        #expect(remoteCopies.session(key, KeyHash(value: 6)) == 7)
        #expect(
            remoteCopies.complete(apple, fetch: fetch, session: 7, byteCount: 1, at: at(3)) == nil)
    }

    @Test("a sweep forgets fetches that are void, answered by nobody or refused, and no others")
    mutating func sweepsVoidFetches() throws {
        let (void, refused, young) = (KeyHash(value: 1), KeyHash(value: 2), KeyHash(value: 3))
        #expect(store(apple) == true)
        _ = try remoteCopies.fetch(key, void, at: at(0))
        let fetch = try remoteCopies.fetch(key, refused, at: at(0))
        remoteCopies.refuse(refused, fetch: fetch, at: at(1))
        let last = try remoteCopies.fetch(key, young, at: at(2))
        #expect(
            remoteCopies.sweep(at: at(1_000) + -1) { _, _ in false }.isEmpty
                && remoteCopies.count == 4)
        // Storage holds no copy of these keys.
        #expect(remoteCopies.sweep(at: at(1_001)) { _, _ in false }.isEmpty)
        #expect(remoteCopies.count == 2 && remoteCopies.byteCount == 10)
        #expect(remoteCopies.session(key, apple) == 7)
        #expect(
            remoteCopies.complete(young, fetch: last, session: 7, byteCount: 1, at: at(1_001))
                != nil)
        #expect(
            remoteCopies.sweep(at: at(9_000)) { _, _ in false }.isEmpty && remoteCopies.count == 2)
    }
}
