// Swift's static libraries refer to `hypot` and `hypotf`, which Kiln never calls. The linker would
// bind them to their versions of glibc 2.35, and the executable would not start on RHEL 9 or Amazon
// Linux 2023. These definitions take their place.

/// Returns the length of a vector, without an overflow in the squares.
@_cdecl("hypot")
public func hypotenuse(_ x: Double, _ y: Double) -> Double {
    if x.isInfinite || y.isInfinite { return .infinity }
    let scale = max(abs(x), abs(y))
    guard scale > 0 else { return abs(x) + abs(y) }
    return scale * ((x / scale) * (x / scale) + (y / scale) * (y / scale)).squareRoot()
}

/// Returns the length of a vector in single precision.
@_cdecl("hypotf")
public func shortHypotenuse(_ x: Float, _ y: Float) -> Float {
    Float(hypotenuse(Double(x), Double(y)))
}
