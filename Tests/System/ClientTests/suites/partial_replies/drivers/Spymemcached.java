// Drives spymemcached: `Spymemcached text|binary VERSION`. ../driver.py describes the protocol.
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import net.spy.memcached.AddrUtil;
import net.spy.memcached.BinaryConnectionFactory;
import net.spy.memcached.DefaultConnectionFactory;
import net.spy.memcached.MemcachedClient;
import net.spy.memcached.internal.OperationFuture;

public class Spymemcached {
    static String written(OperationFuture<Boolean> future) throws ExecutionException, InterruptedException {
        if (future.get()) return "yes";
        return switch (future.getStatus().getStatusCode()) {
            case ERR_NOT_FOUND, ERR_NOT_STORED, ERR_EXISTS -> "no";
            default -> "failed " + future.getStatus();
        };
    }

    static String run(MemcachedClient client, String verb, String key) throws InterruptedException {
        try {
            return switch (verb) {
                case "set" -> written(client.set(key, 0, "new"));
                case "add" -> written(client.add(key, 0, "new"));
                case "delete" -> written(client.delete(key));
                case "incr" -> {
                    long count = client.incr(key, 1);
                    yield count < 0 ? "unclear" : "value " + count;
                }
                default -> {
                    Object value = client.get(key);
                    yield value == null ? "no" : "value " + value;
                }
            };
        } catch (ExecutionException | RuntimeException error) {
            return "failed " + error;
        }
    }

    public static void main(String[] arguments) throws Exception {
        System.out.println(arguments[1]);
        Map<String, MemcachedClient> clients = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            if (!clients.containsKey(words[0])) {
                boolean isBinary = arguments[0].equals("binary");
                var factory = isBinary ? new BinaryConnectionFactory() : new DefaultConnectionFactory();
                clients.put(words[0], new MemcachedClient(factory, AddrUtil.getAddresses(words[0])));
            }
            System.out.println(run(clients.get(words[0]), words[1], words[2]).replaceAll("\\s", " "));
        }
        // The clients' threads would keep the process alive.
        System.exit(0);
    }
}
