internal import Hummingbird
internal import NIOCore

/// A request's context: Hummingbird's standard storage plus the client's address.
struct PageContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    /// The client's numeric address; nil if it has disconnected.
    let clientAddress: String?

    init(source: ApplicationRequestContextSource) {
        coreContext = CoreRequestContextStorage(source: source)
        clientAddress = source.channel.remoteAddress?.ipAddress
    }
}
