"""Run servers as they run in a Pod: with the operator's directives, a password, a replica and a memory limit.

    profile = pod_profile("replicated", limit_bytes=256 << 20, persistence={"mode": "aof"})
    with running_shard(profile) as shard:  # Or `profile.for_reference("redis-8.8")`.
        shard.master.limit.reset_peak()
        shard.master.client.must("SET", "key", "value")
        print(shard.master.limit.peak_bytes)

Read `profile.py` first. `member.py` applies a profile to a `ServerProcess`, and `shard.py` assigns the roles.
"""
