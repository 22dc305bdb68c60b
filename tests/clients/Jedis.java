// Jedis, unmodified, on one shard found by Sentinel's protocol: java -cp JARS Jedis.java SENTINEL-PORT
// Counts through a switchover. Called by test_jedis.py; it ends with code 1 if a count is lost or doubled.
import java.util.Set;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.exceptions.JedisConnectionException;

public class Jedis {
  public static void main(String[] words) {
    var sentinel = new HostAndPort("127.0.0.1", Integer.parseInt(words[0]));
    var password = System.getenv("REDIS_PASSWORD");
    var login = DefaultJedisClientConfig.builder().password(password).build();
    var database = DefaultJedisClientConfig.builder().password(password).database(3).build();
    var found = RedisSentinelClient.builder().sentinels(Set.of(sentinel)).masterName("mymaster");
    try (var client = found.sentinelClientConfig(login).clientConfig(database).build()) {
      var before = client.getCurrentMaster();
      client.set("count", "0");
      var order = new Thread(() -> {
        try (var operator = RedisClient.builder().hostAndPort(before).clientConfig(login).build()) {
          operator.sendCommand(() -> "REDOUBT".getBytes(), "HANDOVER");
        }
      });
      order.start();
      int lateErrors = 0;
      for (int number = 1; number <= 5000 || client.getCurrentMaster().equals(before); number++) {
        long count = 0;
        while (count == 0) {
          var knowsSuccessor = !client.getCurrentMaster().equals(before);
          try {
            count = client.incr("count");
          } catch (JedisConnectionException ended) {  // Jedis repeats nothing by itself
            if (knowsSuccessor) lateErrors++;
          }
        }
        if (count != number) throw new AssertionError("counted " + count + ", expected " + number);
      }
      // Until it is told of the successor, Jedis goes on asking the former master, which ends each connection.
      if (lateErrors > 1) throw new AssertionError(lateErrors + " errors after it knew the successor");
      System.out.println("Jedis works");
    }
  }
}
