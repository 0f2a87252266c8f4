// The address of a member. This module treats it as opaque and passes it back to the caller
// unchanged.

extension SWIMInstance {
    /// The `HOST:PORT` address on which a member listens, as the member advertises it.
    public struct Address: Hashable, Comparable, Sendable, ExpressibleByStringLiteral {
        /// The maximum length of an address in bytes: 253 for the host name, a colon and five for
        /// the port.
        public static let limitBytes = 259

        /// The address as text.
        public var text: String

        /// Wraps an address.
        public init(_ text: String) {
            self.text = text
        }

        /// Creates an address from a string literal.
        public init(stringLiteral text: String) {
            self.text = text
        }

        /// Orders addresses by their text.
        public static func < (lhs: Self, rhs: Self) -> Bool {
            lhs.text < rhs.text
        }
    }
}

extension SWIMInstance.Address: CustomStringConvertible {
    /// The address as text.
    public var description: String { text }
}
