<?php
// Drives a PHP client: `php php_clients.php LIBRARY SERVER...`. clients.py describes the protocol.

const SECONDS_TO_LIVE = 3600;
[$library, $servers] = [$argv[1], array_slice($argv, 2)];

if ($library === 'sessions') {
    ini_set('session.save_handler', 'memcached');
    ini_set('session.save_path', implode(',', $servers));
    ini_set('session.use_cookies', '0');
    ini_set('session.cache_limiter', '');
    $misses = function (string $key): bool {
        session_id($key);
        session_start();
        $isNew = !isset($_SESSION['user']);
        $_SESSION['user'] = $key;
        session_write_close();
        return $isNew;
    };
} else {
    $client = $library === 'pecl-memcache' ? new Memcache() : new Memcached();
    foreach ($servers as $server) {
        [$host, $port] = explode(':', $server);
        $client->addServer($host, (int) $port);
    }
    $misses = function (string $key) use ($client): bool {
        if ($client->get($key) !== false) {
            return false;
        }
        if ($client instanceof Memcache) {
            $client->set($key, 'value', 0, SECONDS_TO_LIVE);
        } else {
            $client->set($key, 'value', SECONDS_TO_LIVE);
        }
        return true;
    };
}

while (($line = fgets(STDIN)) !== false) {
    // Not echo, after which PHP would start no session.
    fwrite(STDOUT, count(array_filter(explode(' ', trim($line)), $misses)) . "\n");
}
