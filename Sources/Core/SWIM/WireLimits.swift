// Limits on incoming messages, checked before any memory is allocated.

extension SWIMInstance {
    /// Upper bounds on input from the network, independent of the settings.
    public enum WireLimits {
        /// The maximum number of updates in a message; a push-pull has one per member.
        public static let updates = 4_096
        /// The maximum size of an update.
        public static let updateBytes = 2_048
        /// The maximum size of a message sent over a stream.
        public static let messageBytes = 4 << 20
        /// The protocol version, which is sent with every message.
        ///
        /// A message also states the oldest version that can read it, and is rejected if that is
        /// newer than this version. Adding fields does not require a new version, because readers
        /// skip unknown fields.
        public static let version = 1
    }
}
