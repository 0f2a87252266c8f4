// A table of fixed size for records that may be forgotten.
internal import Primitives

/// A set-associative table of records, keyed by hashes, that is allocated on first use.
///
/// Each record names the time until which it is wanted. A new record replaces the one among the
/// `ways` of its set with the earliest such time, so a flood of short-lived records spares others.
struct RecentTable<let ways: Int, Record: Sendable>: Sendable {
    private struct Slot {
        var hash: UInt64 = 0
        var wantedUntil = Instant.distantPast
        var record: Record
    }

    /// The number of records, which is a power of two.
    let capacity: Int
    private var slots: [Slot] = []

    init(capacity: Int) {
        precondition(
            capacity >= ways && capacity.nonzeroBitCount == 1, "\(capacity) is no capacity")
        self.capacity = capacity
    }

    /// True until the first record is inserted.
    var isUnused: Bool { slots.isEmpty }
    /// The places that may have a record.
    var places: Range<Int> { slots.indices }

    @inline(__always)
    private func first(of hash: UInt64) -> Int {
        Int(truncatingIfNeeded: hash &>> 32) & (capacity &- ways)
    }

    /// Returns the place of a hash's record, or nil if there is none.
    @inline(__always)
    func place(of hash: UInt64) -> Int? {
        guard !slots.isEmpty else { return nil }
        let first = first(of: hash)
        return slots.withUnsafeBufferPointer { slots in
            for way in 0..<ways where slots[first &+ way].hash == hash { return first &+ way }
            return nil
        }
    }

    /// Inserts the record of a hash that has none.
    @inline(__always)
    mutating func insert(_ record: Record, for hash: UInt64, until: Instant) {
        if slots.isEmpty { allocate(like: record) }
        let first = first(of: hash)
        slots.withUnsafeMutableBufferPointer { slots in
            var place = first
            for way in 1..<ways
            where slots[first &+ way].wantedUntil < slots[place].wantedUntil {
                place = first &+ way
            }
            slots[place] = Slot(hash: hash, wantedUntil: until, record: record)
        }
    }

    @inline(never)
    private mutating func allocate(like record: Record) {
        slots = Array(repeating: Slot(record: record), count: capacity)
    }

    /// The record at a place.
    subscript(place: Int) -> Record {
        get { slots[place].record }
        set { slots[place].record = newValue }
    }

    /// Returns the hash of the record at a place, or nil if the place is free.
    func hash(at place: Int) -> UInt64? {
        slots[place].wantedUntil == .distantPast ? nil : slots[place].hash
    }

    /// Sets the time until which the record at a place is wanted.
    mutating func keep(_ place: Int, until: Instant) { slots[place].wantedUntil = until }

    /// Frees a place, and returns its record.
    mutating func remove(at place: Int) -> Record {
        (slots[place].hash, slots[place].wantedUntil) = (0, .distantPast)
        return slots[place].record
    }
}
