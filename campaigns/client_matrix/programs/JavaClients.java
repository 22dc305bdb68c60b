// Jedis and Lettuce with default options. ../drivers.py describes the requests.
import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SocketOptions;
import io.lettuce.core.SslOptions;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import java.io.BufferedReader;
import java.io.File;
import java.io.FileInputStream;
import java.io.InputStreamReader;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.function.BiConsumer;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.UnifiedJedis;

public class JavaClients {
    record Client(BiConsumer<String, String> append, BiConsumer<String, String> publish, Runnable close) {}

    static final Map<String, Client> clients = new ConcurrentHashMap<>();

    public static void main(String[] arguments) {
        var threads = Executors.newCachedThreadPool();
        var input = new BufferedReader(new InputStreamReader(System.in));
        input.lines().forEach(line -> threads.execute(() -> answer(line.split(" "))));
        System.exit(0);
    }

    static void answer(String[] words) {
        long began = System.nanoTime();
        var problem = "";
        try {
            switch (words[1]) {
                case "open" -> clients.put(words[0], connect(words));
                case "append" -> clients.get(words[0]).append().accept(words[2], words[3]);
                case "publish" -> clients.get(words[0]).publish().accept(words[2], words[3]);
                default -> clients.remove(words[0]).close().run();
            }
        } catch (Exception error) {
            problem = (error.getClass().getSimpleName() + ": " + error.getMessage()).replaceAll("\\s+", " ");
        }
        System.out.println("reply " + words[0] + " " + (System.nanoTime() - began) / 1_000_000 + " " + problem);
    }

    static Client connect(String[] words) throws Exception {
        boolean isCluster = words[3].equals("Cluster");
        File ca = words.length > 6 ? new File(words[6]) : null;
        if (words[2].equals("Jedis")) return jedis(isCluster, words[4], words[5], ca);
        return lettuce(isCluster, words[4], words[5], ca, words[2].endsWith("+timeouts"));
    }

    static Client jedis(boolean isCluster, String host, String password, File ca) throws Exception {
        var config = DefaultJedisClientConfig.builder().password(password);
        if (ca != null) config.ssl(true).sslSocketFactory(trusting(ca));
        var address = new HostAndPort(host, 6379);
        UnifiedJedis client = isCluster
            ? RedisClusterClient.builder().nodes(Set.of(address)).clientConfig(config.build()).build()
            : RedisClient.builder().hostAndPort(address).clientConfig(config.build()).build();
        return new Client(client::append, client::publish, client::close);
    }

    static Client lettuce(boolean isCluster, String host, String password, File ca, boolean hasTimeouts) {
        var uri = RedisURI.builder().withHost(host).withPassword(password.toCharArray()).withSsl(ca != null).build();
        var trust = ca == null ? SslOptions.create() : SslOptions.builder().trustManager(ca).build();
        var socket = SocketOptions.builder();
        var cluster = ClusterClientOptions.builder();
        if (hasTimeouts) {
            uri.setTimeout(Duration.ofSeconds(5));
            cluster.topologyRefreshOptions(ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(5)).build());
            var timeout = SocketOptions.TcpUserTimeoutOptions.builder().enable().tcpUserTimeout(Duration.ofSeconds(5));
            socket.tcpUserTimeout(timeout.build()).connectTimeout(Duration.ofSeconds(2));
        }
        if (isCluster) {
            var client = io.lettuce.core.cluster.RedisClusterClient.create(uri);
            client.setOptions(cluster.sslOptions(trust).socketOptions(socket.build()).build());
            var commands = client.connect().sync();
            return new Client(commands::append, commands::publish, client::shutdown);
        }
        var client = io.lettuce.core.RedisClient.create(uri);
        client.setOptions(ClientOptions.builder().sslOptions(trust).socketOptions(socket.build()).build());
        var commands = client.connect().sync();
        return new Client(commands::append, commands::publish, client::shutdown);
    }

    static SSLSocketFactory trusting(File ca) throws Exception {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null);
        try (var pem = new FileInputStream(ca)) {
            store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(pem));
        }
        var managers = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        managers.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, managers.getTrustManagers(), null);
        return context.getSocketFactory();
    }
}
