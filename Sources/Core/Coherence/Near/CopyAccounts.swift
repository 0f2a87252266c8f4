// The owner's accounts of what near copies save and cost, as part of one shard.
//
// A copy saves two messages for each read that it answers, and costs two when it is invalidated. It
// also makes the write wait, so a key must show three reads for every two invalidations.
internal import Primitives

/// Decaying sums of reads and invalidations for the keys that were written while they had copies.
///
/// The table is direct-mapped: a key whose account is displaced starts again without one.
struct CopyAccounts: Sendable {
    private struct Account {
        /// Bits of the key's hash; 0 in an unused account.
        var tag: UInt16 = 0
        /// The sums, in units of 1/``CopyAccounts/scale``.
        var reads: UInt16 = 0
        var invalidations: UInt16 = 0
        /// The number of fetches that are still to be refused.
        var refusals: UInt16 = 0
    }

    /// The fetches that are refused for each invalidation of a key that does not pay.
    ///
    /// Trying such a key again therefore adds at most 1/32 to its messages.
    static let refusalsPerInvalidation = 32
    /// The number of copies of a hot key whose invalidation causes no refusals.
    ///
    /// A key is hot only with 19 reads or more for each write, which pay for this many copies.
    static let hotCopies = 12
    /// Each write reduces the sums by this fraction, so they cover about this many writes.
    private static let memory = 8
    private static let scale = 16
    /// The maximum number of accounts in a shard.
    static let accountLimit = 8_192

    private var accounts: [Account] = []
    private let capacity: Int
    private let secret: UInt64

    init(byteLimit: Int, secret: UInt64) {
        capacity = min(Self.accountLimit, byteLimit / MemoryLayout<Account>.stride)
        self.secret = secret
    }

    var byteCount: Int { accounts.count * MemoryLayout<Account>.stride }

    private func place(of hash: KeyHash) -> (index: Int, tag: UInt16) {
        let mixed = hash.mixed(with: secret)
        return (Int((mixed >> 16) % UInt64(capacity)), max(1, UInt16(truncatingIfNeeded: mixed)))
    }

    private func find(_ hash: KeyHash) -> Int? {
        guard !accounts.isEmpty, case let (index, tag) = place(of: hash) else { return nil }
        return accounts[index].tag == tag ? index : nil
    }

    private static func add(_ count: Int, to sum: Int) -> UInt16 {
        UInt16(clamping: sum + min(count, Int(UInt16.max)) * scale)
    }

    /// Records a write that invalidated copies, and the reads that those copies had answered.
    mutating func record(_ hash: KeyHash, reads: Int, invalidations: Int) {
        guard capacity > 0 else { return }
        if accounts.isEmpty { accounts = Array(repeating: Account(), count: capacity) }
        let (index, tag) = place(of: hash)
        let known = accounts[index].tag == tag ? accounts[index] : Account()
        func decayed(_ sum: UInt16) -> Int { Int(sum) * (Self.memory - 1) / Self.memory }
        var account = Account(tag: tag)
        account.reads = Self.add(reads, to: decayed(known.reads))
        account.invalidations = Self.add(invalidations, to: decayed(known.invalidations))
        if account.reads < .max, 2 * Int(account.reads) < 3 * Int(account.invalidations) {
            account.refusals = UInt16(clamping: invalidations * Self.refusalsPerInvalidation)
        }
        accounts[index] = account
    }

    /// Records the reads of a copy that ended without an invalidation.
    mutating func credit(_ hash: KeyHash, reads: Int) {
        guard let index = find(hash) else { return }
        accounts[index].reads = Self.add(reads, to: Int(accounts[index].reads))
    }

    private func isClosed(_ account: Account, isHot: Bool) -> Bool {
        account.refusals > (isHot ? Self.hotCopies * Self.refusalsPerInvalidation : 0)
    }

    /// Returns true if a key may be copied, and otherwise counts the refusal.
    mutating func admits(_ hash: KeyHash, isHot: Bool = false) -> Bool {
        guard let index = find(hash), isClosed(accounts[index], isHot: isHot) else { return true }
        accounts[index].refusals -= 1
        return false
    }

    /// Returns a key's rounded sums, and whether its next fetch would be refused.
    func balance(of hash: KeyHash, isHot: Bool) -> (reads: Int, invalidations: Int, isClosed: Bool)
    {
        guard let account = find(hash).map({ accounts[$0] }) else { return (0, 0, false) }
        func whole(_ sum: UInt16) -> Int { (Int(sum) + Self.scale / 2) / Self.scale }
        return (whole(account.reads), whole(account.invalidations), isClosed(account, isHot: isHot))
    }
}
