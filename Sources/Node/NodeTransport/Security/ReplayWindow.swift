/// A sliding window that accepts each of a sender's sequence numbers once, tolerating some
/// reordering.
///
/// This follows RFC 4303, section 3.4.3. A new highest number advances the window, a number inside
/// the window is checked against a bitmap, and a number below the window is rejected.
struct ReplayWindow {
    /// The number of sequence numbers in the window, which limits how far messages may be
    /// reordered.
    ///
    /// This is ample, because a burst of gossip to one node is only a few dozen messages.
    static let width: UInt64 = 1_024

    private var highest: UInt64 = 0
    private var seen = InlineArray<16, UInt64>(repeating: 0)

    /// Records a sequence number (starting at 1), or returns false if it is a duplicate or too old.
    mutating func accept(_ number: UInt64) -> Bool {
        guard number > 0, number > highest || highest - number < Self.width else { return false }
        if number > highest {
            let distance = number - highest
            if distance >= Self.width {
                seen = InlineArray(repeating: 0)
            } else {
                for step in 1...distance { clear(highest &+ step) }
            }
            highest = number
        }
        let (word, bit) = Self.place(number)
        guard seen[word] & bit == 0 else { return false }
        seen[word] |= bit
        return true
    }

    private mutating func clear(_ number: UInt64) {
        let (word, bit) = Self.place(number)
        seen[word] &= ~bit
    }

    private static func place(_ number: UInt64) -> (word: Int, bit: UInt64) {
        (Int(number / 64 % 16), 1 << (number % 64))
    }
}
