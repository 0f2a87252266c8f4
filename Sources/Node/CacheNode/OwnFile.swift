// The files through which other programs find a node: its Unix socket and its pid file.
internal import CLinux
internal import Glibc
internal import Handover

/// A file that this node created, identified by inode because another node may have replaced it.
typealias OwnFile = HandedFile

extension OwnFile {
    /// Records the file currently at `path`; fails if there is none.
    init?(_ path: String) {
        var status = stat()
        guard lstat(path, &status) == 0 else { return nil }
        self.init(path: path, device: UInt64(status.st_dev), inode: UInt64(status.st_ino))
    }

    /// Returns true if both name the same file, even by different paths.
    func isSame(as other: OwnFile) -> Bool { device == other.device && inode == other.inode }

    /// Removes the file, unless another one has taken its place.
    func remove() {
        if OwnFile(path) == self { unlink(path) }
    }
}
