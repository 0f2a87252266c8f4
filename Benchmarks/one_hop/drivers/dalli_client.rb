# Drives Dalli: `ruby dalli_client.rb SERVER...`. clients.py describes the protocol.
require 'dalli'
require 'logger'

SECONDS_TO_LIVE = 3600
Dalli.logger = Logger.new($stderr, level: :warn)
client = Dalli::Client.new(ARGV.dup)
$stdout.sync = true
$stdin.each_line do |line|
  missing = line.split.select { |key| client.get(key).nil? }
  missing.each { |key| client.set(key, 'value', SECONDS_TO_LIVE) }
  puts missing.size
end
