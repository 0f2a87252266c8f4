# Dalli 3.0, which speaks the binary protocol alone, and Rails' cache store on it; prints the Test Anything Protocol.
# Arguments: HOST:PORT, and a user and a password where the server wants them.
require 'dalli'
require 'active_support'
require 'active_support/cache'

server, username, password = ARGV
options = username ? { username: username, password: password } : {}
Dalli.logger.level = Logger::ERROR
$number = 0

def check(name, expected)
  $number += 1
  found = yield
  puts found == expected ? "ok #{$number} - #{name}" : "not ok #{$number} - #{name}: #{found.inspect}"
rescue StandardError => e
  puts "not ok #{$number} - #{name}: #{e.class}: #{e.message}"
end

cache = Dalli::Client.new(server, options)
check('set and get', { a: 1 }) { cache.set('k', { a: 1 }) && cache.get('k') }
check('a miss', nil) { cache.get('none') }
check('get_multi', 100) do
  100.times { |i| cache.set("m#{i}", i) }
  cache.get_multi((0...110).map { |i| "m#{i}" }).size
end
check('add', false) { cache.add('k', 1) }
check('replace', 0) { cache.replace('none', 1) }
check('cas', 'new') { cache.cas('k') { 'new' } && cache.get('k') }
check('counters', [10, 15, 12]) { [cache.incr('n', 5, 60, 10), cache.incr('n', 5), cache.decr('n', 3)] }
check('touch', [true, nil]) { [cache.touch('k', 30), cache.touch('none', 30)] }
check('gat', 'new') { cache.gat('k', 30) }
check('quiet commands', [nil, 2]) do
  cache.multi do
    cache.set('q1', 1)
    cache.set('q2', 2)
    cache.delete('q1')
  end
  [cache.get('q1'), cache.get('q2')]
end
check('append and prepend', 'cab') do
  cache.set('r', 'a', 0, raw: true)
  cache.append('r', 'b')
  cache.prepend('r', 'c')
  cache.get('r')
end
check('delete', [true, false]) { [cache.delete('k'), cache.delete('k') || false] }
check('a large value', 900_000) { cache.set('large', 'x' * 900_000, 60, raw: true) && cache.get('large').size }
check('statistics', 1) { cache.stats.size }
check('flush', nil) { cache.flush && cache.get('m1') }

store = ActiveSupport::Cache::MemCacheStore.new(server, options)
check('fetch', [1, 1]) { [store.fetch('a') { 1 }, store.fetch('a') { 2 }] }
check('read_multi', { 'a' => 1, 'b' => 2 }) { store.write('b', 2, expires_in: 60) && store.read_multi('a', 'b', 'c') }
check('fetch_multi', { 'a' => 1, 'z' => 'zz' }) { store.fetch_multi('a', 'z') { |key| key * 2 } }
check('increment', 3) { store.write('r', 1, raw: true) && store.increment('r', 2) }
check('delete of an entry', [true, false]) { [store.delete('a'), store.exist?('a')] }
check('clear', nil) { store.clear && store.read('b') }
puts "1..#{$number}"
