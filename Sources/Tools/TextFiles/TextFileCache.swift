internal import Synchronization

/// Supplies the contents of the text files that a process reads, possibly from an earlier read.
public protocol TextFileCache: Sendable {
    /// Returns the bytes of the file at `path`; `read` gets them from the file itself.
    func contents(
        of path: String, read: () throws(TextProblem) -> [UInt8]
    ) throws(TextProblem) -> [UInt8]
}

extension TextFile {
    private final class Installed: Sendable {
        let cache: any TextFileCache

        init(_ cache: any TextFileCache) { self.cache = cache }
    }

    private static let installed = AtomicLazyReference<Installed>()

    static var cache: (any TextFileCache)? { installed.load()?.cache }

    /// Sends all further reads of this process through `cache`; false if one is in use already.
    public static func use(_ cache: some TextFileCache) -> Bool {
        let new = Installed(cache)
        return installed.storeIfNil(new) === new
    }
}
