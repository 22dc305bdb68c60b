// Jedis, unmodified: java -cp JARS JedisClients.java PORT [cluster]; any answer that is not as expected ends it.
import java.util.Map;
import java.util.Set;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.UnifiedJedis;

public class JedisClients {
  static void expect(Object found, Object wanted) {
    if (!wanted.equals(found)) throw new AssertionError("expected " + wanted + ", found " + found);
  }

  public static void main(String[] words) {
    var address = new HostAndPort("127.0.0.1", Integer.parseInt(words[0]));
    var login = DefaultJedisClientConfig.builder().password(System.getenv("REDIS_PASSWORD")).build();
    UnifiedJedis client = words.length > 1
        ? RedisClusterClient.builder().nodes(Set.of(address)).clientConfig(login).build()
        : RedisClient.builder().hostAndPort(address).clientConfig(login).build();
    try (client) {
      expect(client.set("java:text", "value"), "OK");
      expect(client.get("java:text"), "value");
      client.hset("java:hash", Map.of("a", "1", "b", "2"));
      expect(client.hgetAll("java:hash"), Map.of("a", "1", "b", "2"));
      try (var pipeline = client.pipelined()) {
        for (int number = 0; number < 100; number++) pipeline.set("java:many:" + number, "" + number);
      }
      expect(client.get("java:many:99"), "99");
      client.del("{java}:sum");
      expect(client.incrBy("{java}:sum", 5), 5L);
      expect(client.eval("return redis.call('INCRBY', KEYS[1], ARGV[1])", 1, "{java}:sum", "10"), 15L);
      System.out.println("Jedis works");
    }
  }
}
