/// Returns the minimum time in nanoseconds for which a key or an arc stays hot, which doubles with
/// each flap up to a limit.
///
/// - Parameters:
///   - first: The minimum time without flapping.
///   - flaps: How many times the key or arc became hot again soon after a demotion.
///   - longest: The upper limit.
/// - Returns: The minimum time.
func dampedResidency(_ first: Int64, flaps: Int, longest: Int64) -> Int64 {
    var residency = first
    for _ in 0..<flaps where residency < longest { residency *= 2 }
    return min(residency, longest)
}
