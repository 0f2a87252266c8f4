<?php
// MediaWiki's settings: the installer's file, the lines that its manual gives for memcached, and the measurements.

$siteDirectory = getenv('SITE_DIRECTORY');
require "$siteDirectory/LocalSettings.php";

$wgMainCacheType = CACHE_MEMCACHED;
$wgParserCacheType = CACHE_MEMCACHED;
$wgMessageCacheType = CACHE_MEMCACHED;
$wgSessionCacheType = CACHE_MEMCACHED;
$wgMemCachedServers = array_map(
    fn ($server) => $server[0] === '/' ? "unix://$server" : $server,
    explode(',', getenv('CACHE_SERVERS'))
);

// A few keys decide how an outage ends. The prefix moves them to other servers in each round.
$wgCachePrefix = "wiki-{$_SERVER['HTTP_X_ROUND']}";

// A lesson reads new keys with each of the prefixes that MediaWiki uses.
if (isset($_GET['first'])) {
    $wgExtensionFunctions[] = function (): void {
        $keys = array_map(
            fn ($number) => ['wiki-', 'global:', 'WANCache:'][$number % 3] . $number,
            range((int) $_GET['first'], $_GET['first'] + $_GET['count'] - 1)
        );
        ObjectCache::getLocalClusterInstance()->getMulti($keys);
        exit('{}');
    };
}

// Debian's defaults would write to /var.
$wgCacheDirectory = "$siteDirectory/cache";
$wgDBerrorLog = false;
$wgDebugLogGroups = ['DBQuery' => "$siteDirectory/queries-{$_SERVER['SERVER_PORT']}.log"];
$wgDebugDumpSql = true;
$wgShowExceptionDetails = true;
$wgScriptPath = '';
$wgResourceBasePath = '';

// Background jobs would add database reads that have nothing to do with the cache.
$wgJobRunRate = 0;
// The editor logs in and edits more often than a person would.
$wgPasswordAttemptThrottle = [];
$wgRateLimits = [];
