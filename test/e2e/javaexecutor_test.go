package e2e

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// javaDir is the directory on the node (the test VM) for a JVM and the executor's classes.
const javaDir = installDir + "/java"

// TestJavaExecutor checks that a Java executor computes the correct result within its memory limit,
// and that an executor that exceeds the limit is killed and the framework learns why. The small
// framework in testdata/Squares.java stands in for Spark, whose executors are limited in the same
// way but take minutes to start on an emulated CPU.
func TestJavaExecutor(t *testing.T) {
	testenv.Long(t)
	s := setup(t)
	classpath := native.Jars(t, "org.apache.mesos:mesos:1.11.0", "com.google.protobuf:protobuf-java:3.5.0")
	classes := native.Compile(t, classpath, "testdata/Squares.java")
	s.installJava(t, append(filepath.SplitList(classpath), classes))
	// java is the start of the executor's command line on the node.
	const java = "env MESOS_NATIVE_JAVA_LIBRARY=" + javaDir + "/libmesos.so " +
		javaDir + "/jre/bin/java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp '" + javaDir + "/classes:" + javaDir + "/jars/*' "
	// run runs the scheduler on this machine and returns its output. memory is the limit of the
	// executor's container in MiB, and command starts the executor.
	run := func(memory, command string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
		defer cancel()
		cmd := s.Command(ctx, "java", "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classes+":"+classpath,
			"Squares", "scheduler", s.master, memory, command)
		cmd.Env = append(os.Environ(), "MESOS_NATIVE_JAVA_LIBRARY="+native.Libmesos(t), "LIBPROCESS_IP="+s.Host)
		var stdout, stderr bytes.Buffer
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		if err := cmd.Run(); err != nil {
			t.Fatalf("%v\n%s%s", err, &stdout, &stderr)
		}
		return stdout.String()
	}

	// The expected sum is 0² + 1² + … + 2999².
	if got := run("256", java+"-Xmx48m Squares executor"); got != "sum 8995500500\n" {
		t.Errorf("the framework printed %q, want the sum of squares", got)
	}

	// A "greedy" executor allocates memory without end, and its 1 GiB heap outgrows the container's 192 MiB.
	got := run("192", java+"-Xmx1g Squares executor greedy")
	if !strings.HasPrefix(got, "TASK_FAILED REASON_CONTAINER_LIMITATION_MEMORY Executor ended; memory limit ") {
		t.Errorf("the framework printed %q, want a failure due to the memory limit", got)
	}
	// The scheduler prints "STATE REASON MESSAGE", and the reason ends in "MEMORY".
	// `mezzo ps` must show the same message.
	_, message, _ := strings.Cut(strings.TrimSpace(got), "MEMORY ")
	if r := s.mezzo(t, "ps", "-a"); !strings.Contains(r.stdout, message) {
		t.Errorf("mezzo ps does not show %q:\n%s", message, r.stdout)
	}
}

// installJava copies a small JVM, libmesos.so and classes to the node.
func (s *suite) installJava(t *testing.T, classpath []string) {
	t.Helper()
	tmp := t.TempDir()
	tool := func(name string, args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
	}
	tool("jlink", "--add-modules=java.base,java.logging,jdk.unsupported",
		"--strip-debug", "--no-header-files", "--no-man-pages", "--output="+tmp+"/jre")
	tool("mkdir", tmp+"/jars")
	for _, c := range classpath {
		if strings.HasSuffix(c, ".jar") {
			tool("cp", c, tmp+"/jars")
		} else {
			tool("cp", "-r", c, tmp+"/classes")
		}
	}
	tool("cp", native.Libmesos(t), tmp+"/libmesos.so")
	archive := filepath.Join(t.TempDir(), "java.tar")
	tool("tar", "-cf", archive, "-C", tmp, ".")
	ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
	defer cancel()
	if err := s.node.Push(ctx, archive, javaDir+"/java.tar"); err != nil {
		t.Fatal(err)
	}
	s.sh(t, "cd "+javaDir+" && tar -xf java.tar && rm java.tar")
}
