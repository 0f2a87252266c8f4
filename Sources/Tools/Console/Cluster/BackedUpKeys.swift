internal import HotKeys

/// The part of the reply to `kiln backup` that says which keys are backed up.
package struct BackedUpKeys: Decodable {
    private let prefixes: [String]

    /// The prefixes of those keys; an empty one stands for all keys.
    package var keyPrefixes: [[UInt8]] { prefixes.compactMap(decodedPrefix) }
}
