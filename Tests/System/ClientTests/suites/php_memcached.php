<?php
/* php-memcached by the binary protocol, and PHP's sessions in it; prints the Test Anything Protocol.
   Arguments: HOST:PORT or a socket's path, and a user and a password where the server wants them. */

[, $server, $user, $password] = $argv + [2 => '', 3 => ''];
ob_start(); // A session begins before anything is printed.
$number = 0;

function check(string $name, $found, $expected): void
{
    global $number;
    $number += 1;
    echo $found === $expected ? "ok $number - $name\n" : "not ok $number - $name: " . json_encode($found) . "\n";
}

[$host, $port] = explode(':', $server) + [1 => 0];
$cache = new Memcached();
$cache->setOption(Memcached::OPT_BINARY_PROTOCOL, true);
if ($user !== '') {
    $cache->setSaslAuthData($user, $password);
}
$cache->addServer($host, (int) $port);

check('set', $cache->set('k', ['a' => 1], 60), true);
check('get', $cache->get('k'), ['a' => 1]);
check('a miss', [$cache->get('none'), $cache->getResultCode()], [false, Memcached::RES_NOTFOUND]);
check('add', [$cache->add('k', 1), $cache->getResultCode()], [false, Memcached::RES_DATA_EXISTS]);
check('replace', [$cache->replace('none', 1), $cache->getResultCode()], [false, Memcached::RES_NOTFOUND]);
$items = [];
for ($i = 0; $i < 200; $i++) {
    $items["m$i"] = "value $i";
}
check('setMulti', $cache->setMulti($items), true);
check('getMulti', $cache->getMulti([...array_keys($items), 'none']), $items);
check('deleteMulti', $cache->deleteMulti(['m1', 'none']), ['m1' => true, 'none' => Memcached::RES_NOTFOUND]);
$cas = $cache->get('k', null, Memcached::GET_EXTENDED)['cas'];
check('cas', $cache->cas($cas, 'k', 'new'), true);
check('an old cas', [$cache->cas($cas, 'k', 'x'), $cache->getResultCode()], [false, Memcached::RES_DATA_EXISTS]);
$cache->setOption(Memcached::OPT_COMPRESSION, false);
check('append', $cache->append('k', '+'), true);
check('prepend', $cache->prepend('k', '-'), true);
check('what they made', $cache->get('k'), '-new+');
check('increment that creates', $cache->increment('n', 5, 10), 10);
check('increment', $cache->increment('n', 5, 10), 15);
check('decrement', $cache->decrement('n', 3), 12);
check('touch', [$cache->touch('k', 30), $cache->touch('none', 30)], [true, false]);
check('delete', [$cache->delete('k'), $cache->delete('k')], [true, false]);
$large = str_repeat('x', 900000);
check('a large value', $cache->set('large', $large) && $cache->get('large') === $large, true);
check('a value too large', $cache->set('large', str_repeat('x', 2000000)), false);
check('statistics', count($cache->getStats()), 1);
check('version', count($cache->getVersion()), 1);
check('flush', [$cache->flush(), $cache->get('m2')], [true, false]);

ini_set('session.save_handler', 'memcached');
ini_set('session.save_path', $server);
if ($user !== '') {
    ini_set('memcached.sess_sasl_username', $user);
    ini_set('memcached.sess_sasl_password', $password);
}
session_id('kiln');
foreach ([1, 2, 3] as $visit) {
    $started = session_start();
    $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
    check("visit $visit of a session", [$started, $_SESSION['visits']], [true, $visit]);
    session_write_close();
}
session_start();
check('the end of a session', session_destroy(), true);
echo "1..$number\n";
