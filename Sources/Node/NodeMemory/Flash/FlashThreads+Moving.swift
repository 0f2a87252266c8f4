// The thread that compacts the flash file: it copies the values that the shards name to the head.
//
// Evicted values come first, so a move waits while the write buffer fills up.
internal import Glibc
internal import NodeTransport
internal import Primitives
package import Storage
internal import Synchronization

extension FlashThreads {
    /// The number of reads that a batch has under way, which leaves the device to the clients.
    private static let movingDepth = 16
    /// The bytes in the write buffer above which no value is moved into it.
    private static let movingBacklog = 2 * FlashBuffer.pieceBytes
    /// The interval at which a move looks for the writer's progress.
    private static let pollMicroseconds: UInt32 = 500

    package var sweep: FlashSweep? { buffer.withLock { $0.space.sweep } }

    package func report(_ tally: FlashTally) { change { $0.space.add(tally) } }

    package func recount() { change { $0.space.recount() } }

    package func move(_ batch: [FlashRead]) {
        batches.withLock { $0.append(batch) }
        mover.ring()
    }

    func keepMoving(_ deliver: ([FlashMove]) -> Void) {
        var device = FlashReader(file, signal: mover.descriptor)
        var announced: FlashSweep?
        while true {
            if let sweep, sweep != announced {
                announced = sweep
                deliver([])
            }
            if let batch = batches.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) {
                deliver(awaitWrites(of: copy(batch, &device)))
            } else {
                mover.wait()
            }
        }
    }

    /// Reads the values of a batch, and adds them to the write buffer.
    private func copy(_ batch: [FlashRead], _ device: inout FlashReader) -> [FlashMove] {
        var (rest, moves) = (batch[...], [FlashMove]())
        while moves.count < batch.count {
            let now = memory.clock.now
            let next = rest.prefix(Self.movingDepth - (FlashReader.depth - device.room))
            rest = rest.dropFirst(next.count)
            device.begin(next.map { QueuedFlashRead(request: $0, askedAt: now) }, at: now, buffer)
            if device.ended.isEmpty { mover.wait() }
            device.collect()
            for (_, result, code) in device.ended {
                reportRead(code)
                moves.append(FlashMove(result.read, write(result)))
            }
            device.ended = []
        }
        return moves
    }

    private func write(_ result: FlashResult) -> FlashMove.Outcome {
        guard let value = result.value else { return .lost }
        // A previous process may have had a higher `-I`.
        guard value.count <= valueBytes.upperBound else { return .unwritten }
        while buffer.withLock({ $0.backlog > Self.movingBacklog }) { usleep(Self.pollMicroseconds) }
        return value.withUnsafeBytes { add($0, isMoved: true) }.map { .written($0) } ?? .unwritten
    }

    /// Waits until the device has the moved values, and corrects their outcomes if a write fails.
    private func awaitWrites(of moves: [FlashMove]) -> [FlashMove] {
        let head = closeBlock()
        while buffer.withLock({ $0.written < head }) { usleep(Self.pollMicroseconds) }
        let failedEnd = buffer.withLock { $0.failedEnd }
        return moves.map { move in
            var move = move
            if case .written(let position) = move.outcome, position < failedEnd {
                move.outcome = .unwritten
            }
            count(move)
            return move
        }
    }

    private func count(_ move: FlashMove) {
        switch move.outcome {
        case .written:
            counts.withLock {
                $0.movedValues += 1
                $0.movedBytes += UInt64(move.read.place.count)
            }
        case .unwritten: counts.withLock { $0.failedMoves += 1 }
        case .lost where log.contains(move.read.place):
            report("has lost or damaged values, so reads miss", \.lostMoves)
        case .lost: counts.withLock { $0.lostMoves += 1 }
        }
    }
}
