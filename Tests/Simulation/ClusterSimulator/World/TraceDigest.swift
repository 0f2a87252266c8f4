// A digest of a whole run, used to detect any difference between two runs.

/// A 64-bit hash of a run's events in order, independent of the process's hash seed.
struct TraceDigest: Equatable {
    private(set) var value: UInt64

    /// Creates a digest with the given starting value.
    init(value: UInt64 = 0xCBF2_9CE4_8422_2325) {
        self.value = value
    }

    /// Mixes one word in.
    mutating func mix(_ word: UInt64) {
        value = (value ^ word) &* 0x9E37_79B9_7F4A_7C15
        value ^= value &>> 29
    }

    /// Mixes a run of bytes in, eight at a time.
    mutating func mix(_ bytes: [UInt8]) {
        mix(UInt64(bytes.count))
        var word: UInt64 = 0
        for (index, byte) in bytes.enumerated() {
            word = word &<< 8 | UInt64(byte)
            if index % 8 == 7 {
                mix(word)
                word = 0
            }
        }
        mix(word)
    }
}
