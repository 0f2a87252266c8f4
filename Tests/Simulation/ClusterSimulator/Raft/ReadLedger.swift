// Checks that client operations are linearizable in the order of the log.

/// Checks that the log order of client operations is consistent with real time.
///
/// Writes take effect in log order, so a history is linearizable (Herlihy and Wing, TOPLAS 1990)
/// exactly when no operation is placed before one that had been answered when it began. A read that
/// saw the state after entry `i` is placed at `i`.
struct ReadLedger {
    /// The highest log index of any answered operation.
    private(set) var answered: UInt64 = 0

    /// Returns the lowest log index at which an operation starting now may be placed.
    func floor() -> UInt64 { answered }

    /// Checks a write that started at `floor` and was answered as entry `index`.
    mutating func wrote(_ index: UInt64, floor: UInt64) throws(Finding) {
        guard index > floor else {
            throw Finding("linearizable writes", "entry \(index) began after \(floor) was answered")
        }
        answered = max(answered, index)
    }

    /// Checks a read that started at `floor` and saw the state after entry `index`.
    mutating func read(_ index: UInt64, floor: UInt64) throws(Finding) {
        guard index >= floor else {
            throw Finding(
                "linearizable reads",
                "a read saw entry \(index) after \(floor) had been answered")
        }
        answered = max(answered, index)
    }
}
