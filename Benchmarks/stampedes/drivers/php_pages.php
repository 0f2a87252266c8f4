<?php
// Workers that read one key through PHP's Memcached. Arguments: SERVER DATABASE KEY TTL WORKERS.

[, $server, $database, $key, $ttl, $workers] = $argv;

// Each page opens its own connection, as `new Memcached()` without a persistent ID does.
function page(string $server, string $database, string $key, int $ttl): void
{
    [$host, $port] = explode(':', $server) + [1 => 0];
    $cache = new Memcached();
    $cache->addServer($host, (int) $port);
    if ($cache->get($key) !== false) {
        return;
    }
    $missed = $cache->getResultCode() === Memcached::RES_NOTFOUND;
    if (!$missed || !$cache->set($key, stream_get_contents(stream_socket_client("unix://$database")), $ttl)) {
        throw new RuntimeException($cache->getResultMessage());
    }
}

function is_stopped(): bool
{
    [$input, $none] = [[STDIN], null];
    return stream_select($input, $none, $none, 0, random_int(20_000, 60_000)) !== 0;
}

echo 'PHP ', PHP_VERSION, ' with php-memcached ', phpversion('memcached'), "\n";
for ($number = 0; $number < $workers; $number++) {
    if (pcntl_fork() === 0) {
        while (!is_stopped()) {
            page($server, $database, $key, (int) $ttl);
        }
        exit;
    }
}
$failed = false;
while (pcntl_wait($status) > 0) {
    $failed = $failed || $status !== 0;
}
exit((int) $failed);
