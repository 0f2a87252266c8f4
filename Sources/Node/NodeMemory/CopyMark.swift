// Distinguishes a memory file from a copy of it.
//
// A copy made while the node runs is inconsistent and lacks later writes, so it must not be used
// after a crash. Its contents look like the original's, and copying it back over the original keeps
// the inode. The mark is therefore space allocated past the end of the file: copying does not
// preserve it, and truncating the original removes it.
internal import CLinux
internal import Glibc

/// Tells the original memory file from a copy by allocating space past the file's end.
///
/// Copying a file does not preserve that space.
enum CopyMark {
    /// The result of placing the mark.
    enum Outcome {
        case added, alreadyThere
        /// The file system does not support the mark.
        case unsupported
    }

    static let byteCount = 64 << 10
    /// The gap between the file's end and the mark, so that the mark lies outside the last huge
    /// page.
    private static let gapBytes = 2 * AddressRange.hugePageBytes

    /// Places the mark on a file of `length` bytes, and uses the block count to detect an existing
    /// mark.
    static func place(on descriptor: Int32, after length: Int) -> Outcome {
        var (before, after) = (stat(), stat())
        guard UnnamedFile.allowsLength(length + gapBytes + byteCount),
            fstat(descriptor, &before) == 0
        else { return .unsupported }
        let code = kiln_allocate_past_end(descriptor, length + gapBytes, byteCount)
        guard code == 0, fstat(descriptor, &after) == 0 else { return .unsupported }
        return Int(after.st_blocks - before.st_blocks) * 512 >= byteCount ? .added : .alreadyThere
    }

    /// Places the mark, and returns true if the file system keeps it.
    static func ensure(on descriptor: Int32, after length: Int) -> Bool {
        place(on: descriptor, after: length) != .unsupported
            && place(on: descriptor, after: length) == .alreadyThere
    }
}
