internal import Glibc

/// Returns the system's error message for an `errno` value.
package func systemText(_ code: Int32) -> String { String(cString: strerror(code)) }
