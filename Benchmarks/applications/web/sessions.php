<?php
// A site that counts a user's pages in the session. Each page is a report in JSON.
// A page fails if PHP warns that the session could not be read or written.

$warnings = [];
set_error_handler(function (int $level, string $message) use (&$warnings): bool {
    $warnings[] = $message;
    return true;
});

// A lesson opens new sessions and stores none of them.
if (isset($_GET['first'])) {
    ini_set('session.use_cookies', '0');
    for ($number = 0; $number < $_GET['count'] / 2; $number++) {
        session_id(bin2hex(random_bytes(13)));
        session_start();
        session_abort();
    }
    exit('{}');
}

// A login starts a new session.
if (isset($_GET['user'])) {
    session_id(session_create_id());
}
$report = [];
if (session_start()) {
    if (isset($_GET['user'])) {
        $_SESSION = ['user' => $_GET['user']];
    }
    $_SESSION['views'] = ($_SESSION['views'] ?? 0) + 1;
    $report = ['user' => $_SESSION['user'] ?? null, 'views' => $_SESSION['views']];
    session_write_close();
}
if ($warnings) {
    http_response_code(500);
    $report = ['failure' => $warnings[0]];
}
echo json_encode($report);
