# A Rack site that counts a user's pages in the session. Rails's :mem_cache_store for sessions is the same middleware.
# Each page is a report in JSON.

require 'json'
require 'stringio'
require 'rack'
require 'rack/session/dalli'
require 'webrick'

SERVERS = ENV.fetch('CACHE_SERVERS').split(',')

# The servers that Dalli gave up during this page, and the command that it is running.
PageLog = Struct.new(:errors, :command, :began)

# Records each command. It changes nothing.
module CommandRecorder
  def perform(*arguments)
    log = Thread.current[:page_log]
    log.command = arguments.first
    log.began = Process.clock_gettime(Process::CLOCK_MONOTONIC)
    super
  end
end

# Records that Dalli gives up a server for 30 s. It changes nothing.
module BanRecorder
  def down!
    log = Thread.current[:page_log]
    reason = $!.is_a?(Timeout::Error) ? 'timeout' : $!.class.name
    log.errors << { server: name, command: log.command, reason: reason, began: log.began, gave_up: true }
    super
  end
end

Dalli::Client.prepend(CommandRecorder)
Dalli::Protocol::Binary.prepend(BanRecorder)

# Serves the pages, and adds what happened to the session to their reports.
class Site
  def initialize
    reset
  end

  def call(env)
    Thread.current[:page_log] = log = PageLog.new([])
    request = Rack::Request.new(env)
    # Rack reports a session that it could not save only in this stream.
    env['rack.errors'] = warnings = StringIO.new
    env['site.report'] = report = {}
    headers = {}
    case request.path
    when '/reset' then reset
    when '/lesson' then read_new_keys(Integer(request.params['count']))
    else _, headers, = @sessions.call(env)
    end
    [200, headers, [JSON.generate(report.merge(is_saved: warnings.string.empty?, errors: log.errors))]]
  end

  private

  # Replaces the cache client, as a new worker would.
  def reset
    @sessions&.pool&.shutdown(&:close)
    @sessions = Rack::Session::Dalli.new(method(:page), memcache_server: SERVERS)
  end

  def read_new_keys(count)
    @sessions.pool.with { |client| client.get_multi(Array.new(count) { SecureRandom.hex(16) }) }
  end

  def page(env)
    request = Rack::Request.new(env)
    session = request.session
    session.update('user' => request.params['user'], 'views' => 0) if request.path == '/login'
    session['views'] = (session['views'] || 0) + 1
    env['site.report'].update(user: session['user'], views: session['views'])
    [200, {}, []]
  end
end

Rack::Handler::WEBrick.run(Site.new, Host: '127.0.0.1', Port: Integer(ARGV.fetch(0)), AccessLog: [])
