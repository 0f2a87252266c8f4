// Keeps the options that are in force, for the verb `settings`.
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

/// The settings of the node that this process runs.
public enum RunningSettings {
    /// An option, its value if it has one, and the place where it was set.
    public typealias Row = (name: String, value: String?, source: String)

    private static let given = Mutex<[Row]?>(nil)
    private static let pagesAddress = Mutex("off")

    /// Records the options of the start or of a reload; defaults that vary have no value.
    public static func record(_ rows: [Row]) { given.withLock { $0 = rows } }

    /// Records the address of the admin pages.
    static func record(_ pages: HTTPSockets?) {
        guard let listener = pages?.listeners.first else { return }
        let text = NodeAddress(host: listener.name, port: listener.port).text
        pagesAddress.withLock { $0 = text }
    }

    /// Returns the answer to the verb `settings`; nil if no command line has recorded any.
    static func json(of shared: NodeShared) -> JSONText? {
        guard let rows = given.withLock({ $0 }) else { return nil }
        var values = SettingValues(rows)
        values.fill("http-listen", pagesAddress.withLock { $0 })
        values.add(shared)
        return values.json
    }
}
