import java.io.*;
import java.nio.file.*;
import java.util.*;
import org.apache.storm.*;
import org.apache.storm.spout.SpoutOutputCollector;
import org.apache.storm.task.TopologyContext;
import org.apache.storm.topology.*;
import org.apache.storm.topology.base.*;
import org.apache.storm.tuple.*;
import org.apache.storm.utils.TupleUtils;

/**
 * Usage: storm jar wordcount.jar WordCount FILE DIRECTORY
 *
 * Submits a topology of two workers that counts the words of FILE. Each counting task keeps its
 * result in DIRECTORY/part-TASK.
 */
public class WordCount {
    /** Emits each word with its position in the file, until it is acknowledged. */
    static class Words extends BaseRichSpout {
        final String[] words;
        final ArrayDeque<Integer> unsent = new ArrayDeque<>();
        transient SpoutOutputCollector collector;

        Words(String[] words) { this.words = words; }

        public void open(Map conf, TopologyContext context, SpoutOutputCollector collector) {
            this.collector = collector;
            for (int i = 0; i < words.length; i++) unsent.add(i);
        }

        public void nextTuple() {
            Integer position = unsent.poll();
            if (position != null) collector.emit(new Values(words[position], position), position);
        }

        public void fail(Object position) { unsent.add((Integer) position); }

        public void declareOutputFields(OutputFieldsDeclarer d) { d.declare(new Fields("word", "position")); }
    }

    /** Counts each position once, because Storm may deliver a tuple again. It saves the counts at each tick. */
    static class Count extends BaseBasicBolt {
        final String directory;
        final HashMap<String, Set<Integer>> positions = new HashMap<>();
        int task;

        Count(String directory) { this.directory = directory; }

        public void prepare(Map conf, TopologyContext context) { task = context.getThisTaskId(); }

        public void execute(Tuple tuple, BasicOutputCollector collector) {
            if (!TupleUtils.isTick(tuple)) {
                positions.computeIfAbsent(tuple.getString(0), word -> new HashSet<>()).add(tuple.getInteger(1));
                return;
            }
            List<String> lines = new ArrayList<>();
            positions.forEach((word, seen) -> lines.add(word + "\t" + seen.size()));
            try {
                Path written = Files.write(Paths.get(directory, "new-" + task), lines);
                Files.move(written, Paths.get(directory, "part-" + task), StandardCopyOption.ATOMIC_MOVE);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }

        public Map<String, Object> getComponentConfiguration() { return Map.of(Config.TOPOLOGY_TICK_TUPLE_FREQ_SECS, 1); }

        public void declareOutputFields(OutputFieldsDeclarer d) {}
    }

    public static void main(String[] args) throws Exception {
        TopologyBuilder builder = new TopologyBuilder();
        builder.setSpout("words", new Words(Files.readString(Paths.get(args[0])).trim().split("\\s+")));
        builder.setBolt("count", new Count(args[1]), 2).fieldsGrouping("words", new Fields("word"));
        Config config = new Config();
        config.setNumWorkers(2);
        config.setMaxSpoutPending(1000);
        config.put(Config.TOPOLOGY_SLEEP_SPOUT_WAIT_STRATEGY_TIME_MS, 100);
        config.put(Config.TOPOLOGY_DISRUPTOR_BATCH_TIMEOUT_MILLIS, 100);
        StormSubmitter.submitTopology("wordcount", config, builder.createTopology());
    }
}
