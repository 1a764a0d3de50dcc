# frozen_string_literal: true

# redis-rb, Rails's cache, Rack::Attack and Rack's sessions. Takes the URLs of two fronts.

require 'active_support'
require 'active_support/cache'
require 'active_support/cache/redis_cache_store'
require 'json'
require 'rack'
require 'rack/attack'
require 'rack/session/redis'
require 'redis'

URLS = ARGV.dup.freeze
WORKERS = 4
ROUNDS = 10
LIMIT = 20
YEAR = 365 * 24 * 60 * 60

def redis_rb
  first, second = URLS.map { |url| Redis.new(url:) }
  first.mapped_hmset('user', name: 'Ada', visits: 1)
  replies = second.multi do |multi|
    multi.hincrby('user', 'visits', 1)
    multi.expire('user', 600)
  end
  same [2, true], replies
  same({ 'name' => 'Ada', 'visits' => '2' }, first.hscan_each('user').to_h)

  first.zadd('scores', [[1.5, 'ada'], [3, 'bob'], [-Float::INFINITY, 'eve']])
  same [['bob', 3.0], ['ada', 1.5]], second.zrevrange('scores', 0, 1, with_scores: true)
  same(-Float::INFINITY, second.zscore('scores', 'eve'))

  first.pipelined do |pipeline|
    (1..12).each do |page|
      pipeline.lpush('recent', page)
      pipeline.ltrim('recent', 0, 9)
    end
  end
  same 12.downto(3).map(&:to_s), second.lrange('recent', 0, -1)
end

def redis_rb_watch
  Redis.new(url: URLS[0]).set('stock', 20)
  sales = in_processes do |url|
    redis = Redis.new(url:)
    sold = 0
    loop do
      redis.watch('stock')
      break unless redis.get('stock').to_i.positive?

      sold += 1 if redis.multi { |multi| multi.decr('stock') }
    end
    sold
  end
  same 20, sales.sum
  same '0', Redis.new(url: URLS[1]).get('stock')
end

def rails_cache
  first, second = URLS.map { |url| rails_store(url) }
  same 'computed', first.fetch('page', expires_in: 600) { 'computed' }
  same 'computed', second.fetch('page', expires_in: 600) { 'computed again' }
  first.write_multi({ 'a' => 1, 'b' => [2] })
  same({ 'a' => 1, 'b' => [2] }, second.read_multi('a', 'b', 'c'))
  same 2, second.delete_multi(%w[a b c])

  in_processes do |url|
    cache = rails_store(url)
    ROUNDS.times { cache.increment('views', 1, expires_in: 600) }
  end
  same (WORKERS * ROUNDS) - 1, first.decrement('views')

  first.delete_matched('pa*')
  same [false, true], [second.exist?('page'), second.exist?('views', raw: true)]
  first.clear
  same nil, second.read('views', raw: true)
end

# Rails has no lock of its own, so applications write a key unless it exists.
def rails_cache_as_lock
  in_processes do |url|
    cache = rails_store(url)
    ROUNDS.times do
      Thread.pass until cache.write('lock:report', true, unless_exist: true, expires_in: 600)
      cache.write('reports', cache.read('reports').to_i + 1)
      cache.delete('lock:report')
    end
  end
  same WORKERS * ROUNDS, rails_store(URLS[0]).read('reports')
end

def rack_attack_with_redis
  statuses = in_processes { |url| throttled_statuses(Redis.new(url:), 'redis', ROUNDS) }
  same({ 200 => LIMIT, 429 => (WORKERS * ROUNDS) - LIMIT }, statuses.flatten.tally)
end

def rack_attack_with_rails_cache
  # With this store, Rack::Attack loses counts if the first requests overlap, also at Redis.
  first = in_processes(1) { |url| throttled_statuses(rails_store(url), 'rails', 1) }
  others = in_processes { |url| throttled_statuses(rails_store(url), 'rails', ROUNDS) }
  same({ 200 => LIMIT, 429 => 1 + (WORKERS * ROUNDS) - LIMIT }, (first + others).flatten.tally)
end

def throttled_statuses(store, name, count)
  Rack::Attack.cache.store = store
  # Periods begin at fixed times, so a long one is unlikely to end during the check.
  Rack::Attack.throttle(name, limit: LIMIT, period: YEAR) { 'ada' }
  site = Rack::MockRequest.new(Rack::Attack.new(->(_env) { [200, {}, []] }))
  Array.new(count) { site.get('/').status }
end

def rack_sessions
  first, second = URLS.map { |url| session_site(url) }
  cookie = nil
  visit = lambda do |site, path, sent = cookie|
    response = site.get(path, 'HTTP_COOKIE' => sent.to_s)
    cookie = response['Set-Cookie']&.split(';')&.first || cookie
    response.body.to_i
  end
  same 1, visit.call(first, '/')
  same 2, visit.call(second, '/')
  before_login = cookie
  same 3, visit.call(first, '/renew')
  same 4, visit.call(second, '/')
  after_login = cookie
  same 5, visit.call(second, '/drop')
  same([1, 1], [before_login, after_login].map { |old| visit.call(first, '/', old) })
end

# Counts visits. The path can name an option of the session, such as `renew`.
def session_site(url)
  app = lambda do |env|
    request = Rack::Request.new(env)
    visits = request.session['visits'] = request.session['visits'].to_i + 1
    request.session_options[request.path[1..].to_sym] = true unless request.path == '/'
    [200, {}, [visits.to_s]]
  end
  Rack::MockRequest.new(Rack::Session::Redis.new(app, redis_server: url, expire_after: 600))
end

# By default, the store hides errors and answers as if the key were missing.
def rails_store(url)
  error_handler = ->(exception:, **) { warn "Rails's cache has hidden #{exception.inspect}" }
  ActiveSupport::Cache::RedisCacheStore.new(url:, error_handler:)
end

# Runs the block in several processes at both fronts, and returns their results.
def in_processes(count = WORKERS)
  workers = Array.new(count) do |number|
    reader, writer = IO.pipe
    pid = fork { writer.write(JSON.generate(yield(URLS[number % 2]))) }
    writer.close
    [pid, reader]
  end
  results = workers.map { |pid, reader| [reader.read, Process.wait2(pid).last] }
  raise 'a process has failed' unless results.all? { |_, status| status.success? }

  results.map { |json, _| JSON.parse(json) }
end

def same(expected, actual)
  raise "expected #{expected.inspect}, got #{actual.inspect}" unless expected == actual
end

def passes?(check)
  send(check)
  puts "ok #{check}"
  true
rescue StandardError => e
  puts "FAILED #{check}: #{e.full_message}"
  false
end

abort 'pass the URLs of two fronts' unless URLS.size == 2
$stdout.sync = true
checks = %i[
  redis_rb redis_rb_watch rails_cache rails_cache_as_lock rack_attack_with_redis
  rack_attack_with_rails_cache rack_sessions
]
exit checks.map { |check| passes?(check) }.all?
