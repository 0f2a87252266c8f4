import Glibc

extension String {
    /// Returns true if `part` occurs before any NUL, far faster than `contains` does.
    func containsBytes(of part: String) -> Bool {
        strstr(self, part) != nil
    }
}
