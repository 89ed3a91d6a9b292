import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.mesos.Log;
import org.apache.mesos.state.*;

/**
 * Exercises Mesos's three Java State implementations and its Log, and prints the results for
 * TestJavaState.
 *
 * Usage: States (leveldb DIR | zookeeper SERVERS | log SERVERS DIR | append DIR)
 */
public class States {
    public static void main(String[] args) throws Exception {
        switch (args[0]) {
            case "leveldb":
                exercise(new LevelDBState(args[1]));
                break;
            case "zookeeper":
                exercise(new ZooKeeperState(args[1], 10, TimeUnit.SECONDS, "/test/state"));
                break;
            case "log":
                exercise(new LogState(args[1], 10, TimeUnit.SECONDS, "/test/log", 1, args[2]));
                break;
            default:
                append(args[1]);
        }
        System.exit(0);
    }

    /** Increments a stored counter. Also tries a stale write and a second expunge, which must fail. */
    static void exercise(State state) throws Exception {
        Variable seen = state.fetch("count").get();
        Variable stored = state.store(seen.mutate(new byte[] {(byte) (seen.value().length == 0 ? 1 : seen.value()[0] + 1)})).get(60, TimeUnit.SECONDS);
        System.out.println("count " + stored.value()[0]);
        // The store above made the version of seen stale, so this store returns null.
        System.out.println("stale write " + state.store(seen.mutate(new byte[] {99})).get());
        Variable other = state.store(state.fetch("other").get().mutate("ö".getBytes("UTF-8"))).get();
        int names = 0;
        for (Iterator<String> it = state.names().get(); it.hasNext(); it.next()) {
            names++;
        }
        System.out.println("names " + names);
        System.out.println("expunged " + state.expunge(other).get() + " " + state.expunge(other).get());
        try {
            state.store(new Variable() {}).get();
            throw new Error("stored a Variable that was never fetched");
        } catch (IllegalStateException expected) {
            // The library rejects the Variable instead of crashing the JVM.
        }
    }

    /** Appends two entries to a log with a single replica, and reads them back. Then it appends and truncates in turns. */
    static void append(String dir) throws Exception {
        // The quorum is 1, and there are no other replicas.
        Log log = new Log(1, dir, Collections.<String>emptySet());
        Log.Writer writer = new Log.Writer(log, 60, TimeUnit.SECONDS, 1);
        Log.Position first = writer.append("one".getBytes(), 60, TimeUnit.SECONDS);
        writer.append("two".getBytes(), 60, TimeUnit.SECONDS);
        Log.Reader reader = new Log.Reader(log);
        List<Log.Entry> entries = reader.read(first, reader.ending(), 60, TimeUnit.SECONDS);
        for (Log.Entry entry : entries) {
            System.out.println("entry " + new String(entry.data));
        }
        // The Reader sees each change as soon as the Writer's call has returned. A race needs many rounds to show.
        int appends = 0, truncations = 0;
        for (int i = 0; i < 500; i++) {
            Log.Position last = writer.append("more".getBytes(), 60, TimeUnit.SECONDS);
            if (reader.ending().compareTo(last) < 0) {
                appends++;
            }
            writer.truncate(last, 60, TimeUnit.SECONDS);
            if (reader.beginning().compareTo(last) < 0) {
                truncations++;
            }
        }
        System.out.println("missed " + appends + " appends and " + truncations + " truncations");
    }
}
