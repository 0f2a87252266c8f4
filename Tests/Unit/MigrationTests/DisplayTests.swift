import ToolClient
import Console
import MigrationRules
import Testing

@testable import Migration

@Test func theStatusLineLabelsItsLagsAndTheRemainingClients() {
    let node = ServerTarget.network(host: "cache1", port: 11_211)
    var status = MigrationStatus(source: .memcached)
    (status.phase, status.lag, status.unloggedLag) = (.following, 0.081, 1)
    status.commandsPerSecond = 301
    status.clients = [Client(host: "10.0.0.7")]
    #expect(
        Display(MigrationSettings(pool: [], kiln: node)).progress(status)
            == "lag 81 ms, 1 s for incr and touch; memcached: 301/s, still used by 10.0.0.7")
}
