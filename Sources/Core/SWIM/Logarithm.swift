// Logarithms that need no C library and give bit-identical results on every machine.

/// Logarithms of small integers.
enum Logarithm {
    /// Returns the base-2 logarithm of `number`, computed by repeated squaring and accurate to
    /// 2^-40.
    static func binary(_ number: Int) -> Double {
        precondition(number >= 1, "the logarithm of \(number) is undefined")
        let whole = Int.bitWidth - 1 - number.leadingZeroBitCount
        var rest = Double(number) / Double(1 << whole)
        var result = Double(whole)
        var bit = 0.5
        for _ in 0..<40 {
            rest *= rest
            if rest >= 2 {
                rest /= 2
                result += bit
            }
            bit /= 2
        }
        return result
    }

    /// The logarithm of `number` to base 10.
    static func decimal(_ number: Int) -> Double {
        binary(number) / binary(10)
    }

    /// Returns `ceil(log10(number + 1))`, which for an integer is its number of decimal digits.
    static func decimalDigits(_ number: Int) -> Int {
        var digits = 1
        var rest = number / 10
        while rest > 0 {
            digits += 1
            rest /= 10
        }
        return digits
    }
}
