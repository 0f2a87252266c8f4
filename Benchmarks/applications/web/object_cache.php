<?php
// A site that calls pecl-memcache as WordPress does with version 4 of its Memcached Object Cache plugin: the same
// connection settings, a flush number on every server, `add` after a miss, and `set` or `delete` after a write.
// Each page is a report in JSON. The origin is a file with a 32-bit version for each object.

// The extension raises a notice for each failed server, which a production site does not display.
ini_set('display_errors', '0');

final class ObjectCache
{
    private const TIMEOUT_SECONDS = 1;
    private const RETRY_SECONDS = 15;

    /** The servers that the extension gave up during this page. */
    public array $errors = [];
    private Memcache $pool;
    private string $prefix;
    private string $command = '';
    private float $began = 0;

    public function __construct(array $servers, string $salt)
    {
        $this->pool = $this->connect($servers);
        $each = array_map(fn ($server) => $this->connect([$server]), $servers);
        $this->prefix = $salt . $this->flushNumber($each, "{$salt}flush_number") . ':posts:';
    }

    public function call(string $command, int $object, mixed ...$arguments): mixed
    {
        return $this->send($this->pool, $command, $this->prefix . $object, ...$arguments);
    }

    public function readNewKeys(int $first, int $count): void
    {
        $this->pool->get(array_map(fn ($number) => "wp:$number", range($first, $first + $count - 1)));
    }

    private function connect(array $servers): Memcache
    {
        $client = new Memcache();
        foreach ($servers as $server) {
            [$host, $port] = $server[0] === '/' ? ["unix://$server", 0] : explode(':', $server);
            $client->addServer(
                $host, (int) $port, true, 1, self::TIMEOUT_SECONDS, self::RETRY_SECONDS, true, [$this, 'recordFailure']
            );
        }
        return $client;
    }

    /** Returns the highest number that a server has, or a new one, and stores it on the servers that lack it. */
    private function flushNumber(array $clients, string $key): int
    {
        $found = array_map(fn ($client) => (int) $this->send($client, 'get', $key), $clients);
        $number = max($found) ?: (int) (microtime(true) * 1e6);
        foreach ($clients as $index => $client) {
            if ($found[$index] !== $number) {
                $this->send($client, 'set', $key, $number);
            }
        }
        return $number;
    }

    private function send(Memcache $client, string $command, mixed ...$arguments): mixed
    {
        $this->command = $command;
        $this->began = hrtime(true) / 1e9;
        return $client->$command(...$arguments);
    }

    public function recordFailure($host, $port, $udpPort, $reason, $code): void
    {
        $this->errors[] = [
            'server' => "$host:$port",
            'command' => $this->command,
            'reason' => trim((string) $reason),
            'began' => $this->began,
            'gave_up' => true,
        ];
        // The extension now sends the same command to the next server.
        $this->began = hrtime(true) / 1e9;
    }
}

function post(int $version): array
{
    return ['version' => $version, 'text' => str_repeat('x', 500)];
}

$origin = fopen(getenv('SITE_DIRECTORY') . '/origin', 'r+b');
// The salt moves the flush number to another server in each round.
$cache = new ObjectCache(explode(',', getenv('CACHE_SERVERS')), "wp:{$_SERVER['HTTP_X_ROUND']}:");
$report = ['versions' => [], 'origin_reads' => 0];

if (isset($_GET['first'])) {
    $cache->readNewKeys((int) $_GET['first'], (int) $_GET['count']);
} elseif (isset($_GET['size'])) {
    foreach (range(0, $_GET['size'] - 1) as $object) {
        $report['versions'][] = $cache->call('get', $object)['version'] ?? null;
    }
} elseif (isset($_GET['objects'])) {
    foreach (array_map('intval', explode(',', $_GET['objects'])) as $object) {
        $post = $cache->call('get', $object);
        if ($post === false) {
            $report['origin_reads']++;
            fseek($origin, 4 * $object);
            $post = post(unpack('N', fread($origin, 4))[1]);
            $cache->call('add', $object, $post);
        }
        $report['versions'][] = $post['version'];
    }
} else {
    [$object, $version] = [(int) $_GET['object'], (int) $_GET['version']];
    fseek($origin, 4 * $object);
    fwrite($origin, pack('N', $version));
    if ($_GET['command'] === 'set') {
        $cache->call('set', $object, post($version));
    } else {
        $cache->call('delete', $object);
    }
}
echo json_encode($report + ['errors' => $cache->errors]);
