# Sidekiq in a role of campaigns/full_queues/libraries.py: ruby sidekiq_queue.rb ROLE URL

require "securerandom"
require "sidekiq"

def note(event, number)
  File.write("events", "#{event} #{number}\n", mode: "a")
end

def work(event, number)
  sleep ENV["WORK_MS"].to_f / 1000
  note(event, number)
end

class LastStep
  include Sidekiq::Worker

  def perform(number, _payload)
    work("completed", number)
  end
end

class FirstStep
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(number, payload)
    work("ran", number)
    LastStep.perform_async(number, payload)
  end
end

class Retried
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(number, _payload)
    return work("completed", number) if File.exist?("failed-#{number}")

    File.write("failed-#{number}", "")
    work("ran", number)
    raise "the first attempt fails"
  end
end

def produce
  kinds = [Retried.method(:perform_async), FirstStep.method(:perform_async), LastStep.method(:perform_in).curry(3)[1]]
  ENV["FIRST_JOB"].to_i.step do |number|
    kinds[number % kinds.size].call(number, SecureRandom.base64(ENV["JOB_BYTES"].to_i * 3 / 4))
    note("accepted", number)
  rescue Redis::CommandError => error
    raise unless error.message.include?("maxmemory") || error.message.include?("EXECABORT")

    note("refused", number)
    sleep ENV["BACK_OFF_MS"].to_f / 1000
  end
end

role, ENV["REDIS_URL"] = ARGV
Redis.silence_deprecations = true
if role == "producer"
  produce
else
  require "sidekiq/cli"
  Sidekiq::CLI.instance.parse(["--require", __FILE__])
  Sidekiq::CLI.instance.run(boot_app: false)
end
