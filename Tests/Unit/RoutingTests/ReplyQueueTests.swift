import Primitives
import Testing

@testable import Routing

/// Boxes a queue, because the test macros copy their arguments.
final class TestedQueue {
    var queue = ReplyQueue(1, ConnectionNumber(place: 0, generation: 0))

    var isEmpty: Bool { queue.isEmpty }
    var isFull: Bool { queue.isFull }
    var isCut: Bool { queue.isCut }
    var waitingCount: Int { queue.waitingCount }
    var byteCount: Int { queue.byteCount }
    var room: Int { queue.room }

    func append(_ text: String) { Array(text.utf8).withUnsafeBytes { queue.append($0) } }
    func expect(_ keyCount: Int = 1) -> Int { queue.expect(keyCount) }
    func isLast(_ number: Int) -> Bool { queue.isLast(number) }

    func isFull(afterRead isRead: Bool) -> Bool {
        var effects: [RouterEffect] = []
        queue.pauseIfFull(afterRead: isRead, &effects)
        return !queue.pauses.isEmpty
    }

    func mayResume() -> Bool {
        var effects: [RouterEffect] = []
        _ = queue.endPauses(&effects)
        return queue.pauses.isEmpty
    }

    func fit(_ bytes: Int, _ count: Int) { queue.fit(bytes, count) }
    func cut(behind number: Int) { queue.cut(behind: number) }

    func complete(_ number: Int, _ text: String, count: Int = 1) {
        Array(text.utf8).withUnsafeBytes { queue.complete(number, with: $0, count: count) }
        #expect(queue.brokenInvariant == nil)
    }

    /// Removes the replies that are ready and returns them in the pieces handed over.
    func pieces() -> [[UInt8]] {
        var pieces: [[UInt8]] = []
        while queue.hasReady {
            var output = ByteWriter(capacity: 64)
            queue.takeReady(into: &output)
            pieces.append(Array(output.unsafeBytes))
        }
        return pieces
    }

    func ready() -> String { String(decoding: pieces().joined(), as: UTF8.self) }
}

@Suite struct ReplyQueueTests {
    private let queue = TestedQueue()

    @Test func repliesLeaveInTheOrderOfTheirCommands() {
        queue.append("a")
        let first = queue.expect()
        queue.append("c")
        let second = queue.expect()
        queue.append("e")
        #expect(queue.ready() == "a")
        queue.complete(second, "d")
        #expect(queue.ready() == "")
        #expect(!queue.isEmpty)
        queue.complete(first, "b")
        #expect(queue.ready() == "bcde")
        #expect(queue.isEmpty && queue.byteCount == 0)
    }

    @Test func oneAnswerMayBeThatOfSeveralCommands() {
        let first = queue.expect()
        let numbers = [queue.expect(), queue.expect(), queue.expect()]
        #expect(queue.isLast(numbers[2]) && !queue.isLast(numbers[1]))
        queue.append("z")
        #expect(!queue.isLast(numbers[2]))
        queue.complete(numbers[0], "abc", count: 3)
        #expect(queue.ready() == "")
        queue.complete(first, "-")
        #expect(queue.ready() == "-abcz")
        #expect(queue.isEmpty && queue.waitingCount == 0)
    }

    /// Every order in which four answers can come gives the same bytes.
    @Test func theOrderOfAnswersChangesNothing() {
        func check(_ order: [Int]) {
            let queue = TestedQueue()
            let numbers = (0..<4).map { position in
                let number = queue.expect()
                queue.append("-\(position);")
                return number
            }
            var sent = ""
            for position in order {
                queue.complete(numbers[position], "\(position)")
                sent += queue.ready()
            }
            #expect(sent == "0-0;1-1;2-2;3-3;", "answers came in order \(order)")
        }
        for a in 0..<4 {
            for b in 0..<4 where b != a {
                for c in 0..<4 where c != a && c != b { check([a, b, c, 6 - a - b - c]) }
            }
        }
    }

    @Test func aLongRunKeepsItsNumbers() {
        var waiting = (0..<100).map { _ in queue.expect() }
        var text = ""
        for round in 0..<5000 {
            queue.complete(waiting.removeFirst(), "\(round) ")
            waiting.append(queue.expect())
            text += queue.ready()
        }
        #expect(text == (0..<5000).map { "\($0) " }.joined())
        #expect(queue.waitingCount == 100)
    }

    @Test func itIsFullByCountAndByBytes() {
        var numbers: [Int] = []
        while !queue.isFull { numbers.append(queue.expect()) }
        #expect(numbers.count == ReplyQueue.slotLimit && queue.isFull(afterRead: false))
        for number in numbers.prefix(ReplyQueue.slotLimit / 2) { queue.complete(number, "") }
        #expect(!queue.isFull && queue.mayResume())
        let other = TestedQueue()
        let first = other.expect()
        other.append(String(repeating: "x", count: ReplyQueue.byteLimit))
        #expect(other.isFull(afterRead: false) && !other.mayResume())
        other.complete(first, "")
        #expect(other.isFull, "what is ready counts until it is sent")
        #expect(other.ready().utf8.count == ReplyQueue.byteLimit)
        #expect(!other.isFull && other.isEmpty)
    }

    @Test func fewerAreWaitedForWhereRepliesAreLong() {
        #expect(queue.room == 32, "nothing is known of them yet")
        queue.fit(40 * 100, 40)
        #expect(queue.room == 72, "each short one makes room for another")
        queue.fit(2 << 20, 2)
        #expect(queue.room == 4)
        queue.fit(10 << 10, 1)
        #expect(queue.room == 5, "as long as these it rises again")
        queue.fit(8 << 20, 1)
        #expect(queue.room == 4, "some are always waited for")
        let first = queue.expect(3)
        #expect(queue.room == 1)
        let second = queue.expect()
        #expect(!queue.isFull(afterRead: false))
        #expect(queue.isFull(afterRead: true) && !queue.mayResume())
        queue.complete(second, "b")
        #expect(!queue.mayResume())
        queue.complete(first, "a")
        #expect(queue.ready() == "ab" && queue.mayResume())
    }

    /// Replies for a slow client stay in the queue rather than the loop's output, so a burst of
    /// large answers does not look like a client that never reads.
    @Test func whatIsReadyIsHandedOverInPieces() {
        queue.append(String(repeating: "y", count: 3 * ReplyQueue.handedBytes + 5))
        let counts = queue.pieces().map(\.count)
        #expect(counts == Array(repeating: ReplyQueue.handedBytes, count: 3) + [5])
        #expect(queue.isEmpty && queue.byteCount == 0)
    }

    @Test("nothing behind a command that failed without an answer is sent")
    func cutQueue() {
        let numbers = (0..<4).map { _ in queue.expect() }
        queue.complete(numbers[2], "c")
        queue.cut(behind: numbers[1])
        queue.complete(numbers[1], "")
        #expect(queue.isCut)
        queue.complete(numbers[0], "a")
        queue.complete(numbers[3], "d")
        #expect(queue.ready() == "a")
    }
}

/// Keys whose owner can't be asked, and keys that may be read before others.
@Suite struct WaitingKeysTests {
    private let lost = KeyHash(value: 5)
    private let other = KeyHash(value: 1 << 20 | 9)

    @Test("an owner that can't be asked does not take the keys of the others with it")
    func gatheredKeysStayNoted() {
        var keys = WaitingKeys()
        keys.beginLine()
        keys.insert(lost)
        keys.insert(other)
        // The first owner's part fails at once, and nothing is waited for at that moment.
        keys.clear()
        #expect(keys.mayWait(for: other), "a copy could overtake the owner's answer")
        keys.endLine(isIdle: false)
        keys.clear()
        #expect(!keys.mayWait(for: other) && !keys.mayWait(for: lost))
    }
}
