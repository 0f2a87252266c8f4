// Reserved address space that is committed gradually, so that the memory limit can be raised.
internal import CLinux
internal import Glibc
package import NodeTransport

/// A reserved address range, of which only the first part is readable and writable.
///
/// The rest is mapped without access rights, so that strict overcommit accounting
/// (`vm.overcommit_memory` 2) does not count it.
package struct AddressRange: Sendable {
    /// The first address, aligned to a huge page if the range uses huge pages.
    package let start: UInt
    /// The reserved length, including the part that is not usable yet.
    package let byteCount: Int
    /// The length of the readable and writable prefix, which is initially zeroed.
    private(set) var usableBytes = 0
    /// The whole mapping, including the padding for alignment.
    private let mapping: (start: UInt, byteCount: Int)
    /// The file that backs the range, and the range's offset in that file.
    private var file: (descriptor: Int32, offset: Int)?
    /// True if the range maps a file.
    private var isShared = false

    package static let hugePageBytes = 2 << 20
    /// The unit in which access rights are changed, equal to the largest Linux page size.
    private static let pageBytes = 64 << 10

    /// Reserves `bytes` of address space without making any of it usable.
    package init(_ bytes: Int, hasHugePages: Bool = true) throws(NodeError) {
        byteCount = Self.rounded(bytes)
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        let size = hasHugePages ? Self.hugePageBytes : Self.pageBytes
        let taken = mmap(nil, byteCount + size, PROT_NONE, flags, -1, 0)
        guard let taken, taken != MAP_FAILED else {
            throw .cannotReserveMemory(bytes: byteCount)
        }
        start = (UInt(bitPattern: taken) + UInt(size) - 1) & ~UInt(size - 1)
        mapping = (UInt(bitPattern: taken), byteCount + size)
    }

    /// Maps a file from `offset` on, and makes the first `usable` bytes usable.
    package init(_ bytes: Int, usable: Int, of file: Int32, at offset: Int = 0) throws(NodeError) {
        try self.init(bytes)
        let flags = MAP_SHARED | MAP_FIXED | MAP_NORESERVE
        let place = UnsafeMutableRawPointer(bitPattern: start)
        isShared = true
        if UnnamedFile.mustAllocate { self.file = (file, offset) }
        // A core dump would allocate every page of the sparse file.
        guard mmap(place, byteCount, PROT_NONE, flags, file, off_t(offset)) != MAP_FAILED,
            madvise(place, byteCount, MADV_DONTDUMP) == 0, makeUsable(usable)
        else {
            let code = errno
            release()
            errno = code
            throw .cannotReserveMemory(bytes: byteCount)
        }
    }

    private init(_ start: UInt, _ byteCount: Int, _ file: (Int32, Int)?) {
        (self.start, self.byteCount, self.file) = (start, byteCount, file)
        mapping = (start, 0)
    }

    /// Returns a subrange, which is released together with the whole range.
    ///
    /// - Parameters:
    ///   - offset: The start of the subrange.
    ///   - count: Its length.
    ///   - file: The file in which to allocate the usable part; nil if the caller allocates it.
    /// - Returns: The subrange, with nothing usable yet.
    package func part(_ offset: Int, _ count: Int, of file: Int32?) -> AddressRange {
        AddressRange(start + UInt(offset), count, file.map { ($0, offset) })
    }

    /// Unmaps the range, which must not be used afterwards.
    package func release() {
        if mapping.byteCount == 0 { return }
        munmap(UnsafeMutableRawPointer(bitPattern: mapping.start), mapping.byteCount)
    }

    /// Reserves `most` bytes of address space and makes the first `bytes` usable.
    package init(_ bytes: Int, most: Int, hasHugePages: Bool) throws(NodeError) {
        try self.init(most, hasHugePages: hasHugePages)
        guard makeUsable(bytes) else { throw .cannotReserveMemory(bytes: bytes) }
    }

    /// Makes the first `bytes` usable, and returns false if the system is out of memory.
    ///
    /// If possible, `ahead` more bytes are made usable too.
    package mutating func makeUsable(_ bytes: Int, ahead: Int = 0) -> Bool {
        guard bytes > usableBytes else { return true }
        guard bytes <= byteCount else { return false }
        let rights = PROT_READ | PROT_WRITE
        for wanted in ahead == 0 ? [bytes] : [bytes + ahead, bytes] {
            let end = min(Self.rounded(wanted), byteCount)
            let first = UnsafeMutableRawPointer(bitPattern: start + UInt(usableBytes))
            if let file, kiln_allocate(file.descriptor, file.offset, end) != 0 { continue }
            guard mprotect(first, end - usableBytes, rights) == 0 else { continue }
            usableBytes = end
            return true
        }
        return false
    }

    /// Makes the usable 2 MiB at `address` one huge page, and returns 0 or an `errno`.
    ///
    /// This takes up to a few milliseconds if they are untouched. Otherwise it copies them, and
    /// every thread that uses them waits.
    package static func makeHugePage(at address: UInt) -> Int32 {
        let start = UnsafeMutableRawPointer(bitPattern: address)
        // The kernel converts only a range that has a page.
        let isDone = kiln_populate(start, 1) == 0 && kiln_collapse(start, UInt(hugePageBytes)) == 0
        return isDone ? 0 : errno
    }

    /// Returns the pages after the first `bytes` to the system; they stay usable and read as zero.
    func releasePages(after bytes: Int) {
        let first = Self.rounded(bytes)
        guard first < usableBytes else { return }
        Self.zero(start + UInt(first), usableBytes - first, isShared: isShared)
    }

    /// Zeroes usable memory: by freeing its pages if the system allows that, or else by writing.
    static func zero(_ start: UInt, _ count: Int, isShared: Bool) {
        guard let address = UnsafeMutableRawPointer(bitPattern: start),
            madvise(address, count, isShared ? MADV_REMOVE : MADV_DONTNEED) != 0
        else { return }
        address.initializeMemory(as: UInt8.self, repeating: 0, count: count)
    }

    private static func rounded(_ bytes: Int) -> Int { (bytes + pageBytes - 1) & ~(pageBytes - 1) }
}
