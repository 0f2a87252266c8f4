// The files through which other programs find a node: its Unix socket and its pid file.
internal import CLinux
internal import Glibc

/// A file that this node created, identified by inode because another node may have replaced it.
struct OwnFile {
    let path: String
    private let device: dev_t
    private let number: ino_t

    /// Records the file currently at `path`; fails if there is none.
    init?(_ path: String) {
        var status = stat()
        guard lstat(path, &status) == 0 else { return nil }
        self.path = path
        device = status.st_dev
        number = status.st_ino
    }

    /// Removes the file, unless another one has taken its place.
    func remove() {
        var status = stat()
        guard lstat(path, &status) == 0, status.st_dev == device, status.st_ino == number else {
            return
        }
        unlink(path)
    }
}
