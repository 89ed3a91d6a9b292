package jvm

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestJavaState checks Mesos's Java classes State (on LevelDB, ZooKeeper and the replicated log)
// and Log, with an old and the latest Mesos jar. It runs testdata/jvm/States.java twice for each
// backend, and the second run must see the counter that the first one stored in State.
func TestJavaState(t *testing.T) {
	t.Parallel()
	for _, mesos := range []struct{ version, protobuf string }{{"0.21.0", "2.5.0"}, {"1.11.0", "3.5.0"}} {
		t.Run(mesos.version, func(t *testing.T) {
			classpath := native.Jars(t, "org.apache.mesos:mesos:"+mesos.version, "com.google.protobuf:protobuf-java:"+mesos.protobuf)
			classes := native.Compile(t, classpath, "testdata/jvm/States.java")
			zk := daemons.StartZooKeeper(t)
			dir := t.TempDir()
			run := func(args ...string) string {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				jvm := []string{"-Xmx100m", "--enable-native-access=ALL-UNNAMED", "-cp", classes + ":" + classpath, "States"}
				cmd := exec.CommandContext(ctx, "java", append(jvm, args...)...)
				cmd.Env = append(os.Environ(), "MESOS_NATIVE_JAVA_LIBRARY="+native.Libmesos(t), "LIBPROCESS_IP=127.0.0.1", "MESOS_QUIET=1")
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v\n%s", args, err, out)
				}
				return string(out)
			}
			for _, args := range [][]string{
				{"leveldb", filepath.Join(dir, "leveldb")}, {"zookeeper", zk}, {"log", zk, filepath.Join(dir, "log")},
			} {
				// After the counter, each run prints that a stale write returned null, that two
				// variables exist, and that expunging one of them succeeded only the first time.
				const rest = "stale write null\nnames 2\nexpunged true false\n"
				if first, second := run(args...), run(args...); first != "count 1\n"+rest || second != "count 2\n"+rest {
					t.Errorf("%s: unexpected output\nfirst run:\n%ssecond run:\n%s", args[0], first, second)
				}
			}

			// The class Log: each run appends the entries "one" and "two" and reads them back.
			logDir := filepath.Join(dir, "own")
			const want = "entry one\nentry two\nmissed 0 appends and 0 truncations\n"
			if out := run("append", logDir) + run("append", logDir); strings.Count(out, want) != 2 {
				t.Errorf("each of two runs must print\n%sgot:\n%s", want, out)
			}
		})
	}
}
