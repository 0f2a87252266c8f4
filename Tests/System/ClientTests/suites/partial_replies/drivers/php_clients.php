<?php
// Drives a PHP client: `php_clients.php memcached|memcached:binary|memcache`, or `php_clients.php mediawiki FOLDER`.
// ../driver.py describes the protocol.

function connect(string $library, string $address): object
{
    $isUnix = $address[0] === '/';
    [$host, $port] = $isUnix ? [$address, 0] : explode(':', $address);
    if ($library === 'mediawiki') {
        // The timeout is the default of $wgMemCachedTimeout, in microseconds.
        $client = new MemcachedClient(['timeout' => 500000, 'connect_timeout' => 0.5]);
        $client->set_servers([$isUnix ? "unix://$address" : $address]);
    } elseif ($library === 'memcache') {
        $client = new Memcache();
        $client->addServer($isUnix ? "unix://$host" : $host, (int) $port);
    } else {
        $client = new Memcached();
        $client->setOption(Memcached::OPT_BINARY_PROTOCOL, $library === 'memcached:binary');
        $client->addServer($host, (int) $port);
    }
    return $client;
}

function run(object $client, string $verb, string $key): string
{
    $result = match ($verb) {
        'set', 'add' => $client->$verb($key, 'new'),
        'incr' => $client instanceof MemcachedClient ? $client->incr($key) : $client->increment($key),
        'get', 'delete' => $client->$verb($key),
    };
    if ($result !== false && $result !== null) {
        return $verb === 'get' || $verb === 'incr' ? "value $result" : 'yes';
    }
    if ($client instanceof Memcached) {
        $refusals = [Memcached::RES_NOTFOUND, Memcached::RES_NOTSTORED, Memcached::RES_DATA_EXISTS];
        return in_array($client->getResultCode(), $refusals) ? 'no' : 'failed ' . $client->getResultMessage();
    }
    return $verb === 'set' ? 'failed' : 'unclear';
}

$library = $argv[1];
if ($library === 'mediawiki') {
    $folder = $argv[2];
    foreach (['LogLevel', 'LoggerInterface', 'AbstractLogger', 'NullLogger'] as $name) {
        require "$folder/vendor/psr/log/Psr/Log/$name.php";
    }
    require "$folder/vendor/wikimedia/at-ease/src/Wikimedia/AtEase/AtEase.php";
    require "$folder/vendor/wikimedia/ip-utils/src/IPUtils.php";
    require "$folder/includes/libs/objectcache/utils/StorageAwareness.php";
    require "$folder/includes/libs/objectcache/utils/MemcachedClient.php";
    preg_match("/'MW_VERSION', '(.*?)'/", file_get_contents("$folder/includes/Defines.php"), $match);
    echo $match[1], "\n";
} else {
    echo (new ReflectionExtension(explode(':', $library)[0]))->getVersion(), "\n";
}

$clients = [];
while (($line = fgets(STDIN)) !== false) {
    [$address, $verb, $key] = explode(' ', $line);
    $clients[$address] ??= connect($library, $address);
    echo strtr(run($clients[$address], $verb, $key), "\r\n", '  '), "\n";
}
