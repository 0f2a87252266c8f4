public import TLS

/// One address a node listens on: `-l HOST` or `-l HOST:PORT`.
public struct ListenAddress: Equatable, Sendable {
    /// A name, an IPv4 address or an IPv6 address without brackets.
    public var host: String
    /// The port, or nil for the node's client port.
    public var port: Int?
    /// True if this address does not use TLS, even if the node has a certificate (`notls:`).
    public var isPlain: Bool
    /// The client certificate policy for this address, if it overrides the node's (`btls:` and
    /// `mtls:`).
    public var clientCheck: TLSSettings.ClientCheck?
    /// The client protocol for this address, if it overrides the node's (`proto[..]:`).
    public var spoken: ClientProtocol?

    /// Creates an address on `port`, or on the node's client port if `port` is nil.
    public init(host: String, port: Int? = nil, isPlain: Bool = false) {
        self.host = host
        self.port = port
        self.isPlain = isPlain
    }
}
