# Drives Dalli in the binary protocol. ../driver.py describes the protocol.
require 'dalli'
require 'logger'

Dalli.logger = Logger.new($stderr)
$stdout.sync = true
puts Dalli::VERSION

def run(client, verb, key)
  case verb
  when 'set', 'add' then client.public_send(verb, key, 'new') ? 'yes' : 'no'
  when 'delete' then client.delete(key) ? 'yes' : 'no'
  else (value = client.public_send(verb, key)) ? "value #{value}" : 'no'
  end
rescue StandardError => e
  "failed #{e.inspect}"
end

clients = Hash.new { |known, address| known[address] = Dalli::Client.new(address) }
$stdin.each_line do |line|
  address, verb, key = line.split
  puts run(clients[address], verb, key).tr("\r\n", '  ')
end
