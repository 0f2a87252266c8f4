import Glibc

extension String {
    /// Returns true if `part` occurs, far faster than `contains` does.
    func containsBytes(of part: String) -> Bool {
        // `strstr` stops at a NUL.
        strlen(self) == utf8.count ? strstr(self, part) != nil : contains(part)
    }
}
