// Offers every read to its loop's own copy, as `DataLoop` offers the reads of hot keys.
//
// The read then also takes the path with the lock, which the history judges. Both paths must give
// the same bytes, so an outdated copy is found even if no client could have told.

import DataPlane
import Primitives
import Routing

extension ClusterLoop {
    /// The number of keys that count as hot, which is small so that the list changes often.
    private static let hotKeyCount = 6

    /// Makes a key one of the loop's hot keys, in place of the one that was listed first.
    private func list(_ hash: KeyHash) {
        guard !hotKeys.contains(hash) else { return }
        hotKeys = [hash] + hotKeys.prefix(Self.hotKeyCount - 1)
        router.listHotKeys(hotKeys)
    }

    /// Returns the reply that `read` appends from the loop's own copy, and takes it back.
    func hotReply(for hash: KeyHash, _ read: () -> CommandResult?) -> [UInt8]? {
        list(hash)
        let start = reply.bytes.count
        guard router.mayBeHot(hash), read() != nil else { return nil }
        defer { reply.bytes.truncate(to: start) }
        return Array(reply.bytes.unsafeBytes[start...])
    }
}

extension WholeCluster {
    /// Checks a reply from a loop's own copy against the one that the loop appended after `start`.
    mutating func judge(
        hotReply: [UInt8]?, as event: CoverageEvent, against start: Int,
        of operation: ClusterOperation,
        _ loop: ClusterLoop
    ) throws(Finding) {
        guard let hotReply else { return }
        world.coverage.add(event)
        let locked = Array(loop.reply.bytes.unsafeBytes.dropFirst(start))
        guard hotReply != locked else { return }
        let texts = [hotReply, locked].map { String(decoding: $0, as: UTF8.self).debugDescription }
        throw Finding(
            "a loop's own copy gives the reply that its source gives",
            "\(operation.brief): the copy gives \(texts[0]), and the source \(texts[1])")
    }
}
