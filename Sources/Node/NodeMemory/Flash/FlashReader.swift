// Reads values from the flash file, many at a time, with the kernel's asynchronous I/O.
//
// A thread for each read would spend most of its time on switching threads, and containers often
// forbid io_uring.
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Storage
internal import Synchronization

/// A read, and the time at which an event loop asked for it.
struct QueuedFlashRead {
    let request: FlashRead
    let askedAt: Instant

    /// Returns true if the read's reply has stopped waiting for it.
    func isLate(at now: Instant) -> Bool {
        request.ticket != nil && askedAt + FlashRead.timeout <= now
    }
}

/// The reads that the device has been given; only one thread uses this.
struct FlashReader {
    /// The number of reads that the device gets at a time.
    static let depth = 64

    /// A read under way, and the whole blocks that contain its value.
    private struct Slot {
        let read: QueuedFlashRead
        let blocks: UnsafeMutableRawBufferPointer
        /// The offset of the value in the blocks.
        let lead: Int
        let since: Instant
    }

    private let file: FlashFile
    /// The eventfd that the end of a read signals.
    private let signal: Int32
    /// The kernel's context; 0 if there is none, in which case each read blocks.
    private let context = kiln_aio_create(Int32(depth))
    private var slots = [Slot?](repeating: nil, count: depth)
    private var free = Array(0..<depth)
    /// The reads that have ended, each with 0 or an `errno`.
    var ended: [(read: QueuedFlashRead, result: FlashResult, code: Int32)] = []

    init(_ file: FlashFile, signal: Int32) { (self.file, self.signal) = (file, signal) }

    /// The number of further reads that may begin.
    var room: Int { free.count }

    /// The time at which the oldest read under way began.
    var oldest: Instant? { slots.lazy.compactMap { $0?.since }.min() }

    /// Begins at most ``room`` reads, of which those from `buffer` end at once.
    mutating func begin(
        _ queued: [QueuedFlashRead], at now: Instant, _ buffer: borrowing Mutex<FlashBuffer>
    ) {
        let mask = FlashFile.blockBytes - 1
        var reads: [iocb] = []
        for read in queued {
            let place = read.request.place
            let (lead, number) = (Int(place.position) & mask, free.removeLast())
            let blocks = FlashFile.allocateBlocks(bytes: (lead + place.count + mask) & ~mask)
            slots[number] = Slot(read: read, blocks: blocks, lead: lead, since: now)
            let target = UnsafeMutableRawBufferPointer(rebasing: blocks[lead...])
            switch buffer.withLock({ $0.find(place, copyingTo: target) }) {
            case .copied: end(number, count: blocks.count)
            case .lost: end(number, count: 0, isLost: true)
            case .file(let start):
                let offset = FlashFile.blockBytes + start - lead
                reads.append(
                    kiln_aio_read(
                        file.descriptor, blocks.baseAddress, blocks.count, offset, signal, number))
            }
        }
        let started =
            context == 0 || reads.isEmpty ? 0 : kiln_aio_submit(context, &reads, reads.count)
        for read in reads[started...] {
            guard case let number = Int(read.aio_data), let blocks = slots[number]?.blocks else {
                continue
            }
            let count = pread(
                file.descriptor, blocks.baseAddress, blocks.count, Int(read.aio_offset))
            end(number, count: count < 0 ? -Int(errno) : count)
        }
    }

    /// Adds the reads that the kernel has finished to ``ended``.
    mutating func collect() {
        guard room < Self.depth else { return }
        withUnsafeTemporaryAllocation(of: io_event.self, capacity: Self.depth) { events in
            for event in events.prefix(kiln_aio_collect(context, events.baseAddress, Self.depth)) {
                end(Int(event.data), count: Int(event.res))
            }
        }
    }

    /// Ends a read that has returned `count` bytes or a negated `errno`, or whose value `isLost`.
    private mutating func end(_ number: Int, count: Int, isLost: Bool = false) {
        guard let slot = slots[number].take() else { return }
        let isWhole = count == slot.blocks.count
        let code = isWhole || isLost ? 0 : count < 0 ? Int32(-count) : ENODATA
        let request = slot.read.request
        let value = slot.blocks[slot.lead...].prefix(isWhole ? request.place.count : 0)
        ended.append((slot.read, FlashResult(request, .init(rebasing: value)), code))
        slot.blocks.deallocate()
        free.append(number)
    }
}
