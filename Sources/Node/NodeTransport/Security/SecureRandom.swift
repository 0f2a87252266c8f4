internal import COpenSSL

/// Cryptographically secure random bytes from libcrypto.
package enum SecureRandom {
    package static func bytes(_ count: Int) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        precondition(kiln_random(&bytes, Int32(count)) == 1, "cannot generate random bytes")
        return bytes
    }
}
