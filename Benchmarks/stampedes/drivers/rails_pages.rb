# Workers that read one key through Rails' cache store. Arguments: SERVER DATABASE KEY TTL WORKERS.
require 'socket'
require 'active_support'
require 'active_support/cache'
require 'active_support/cache/mem_cache_store'
require 'active_support/core_ext/numeric/time'

server, database, key, ttl, workers = ARGV
options = ttl == '0' ? {} : { expires_in: Integer(ttl) }
puts "Active Support #{ActiveSupport.version} with Dalli #{Dalli::VERSION}"
$stdout.flush
Integer(workers).times do
  fork do
    cache = ActiveSupport::Cache::MemCacheStore.new(server)
    until IO.select([$stdin], nil, nil, rand(0.02..0.06))
      cache.fetch(key, options) { UNIXSocket.open(database, &:read) }
    end
  end
end
exit(Process.waitall.all? { |_, status| status.success? })
