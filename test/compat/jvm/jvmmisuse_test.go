package jvm

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestJavaMisuse checks that libmesos.so, which runs in the JVM's process, does not crash or hang the
// JVM when the drivers are misused. testdata/jvm/Misuse.java makes calls in any order, with null
// arguments, from many threads and from a shutdown hook, throws from a callback, and leaks drivers.
func TestJavaMisuse(t *testing.T) {
	t.Parallel()
	classpath := native.Jars(t, "org.apache.mesos:mesos:1.11.0", "com.google.protobuf:protobuf-java:3.5.0")
	classes := native.Compile(t, classpath, "testdata/jvm/Misuse.java", "testdata/jvm/Drivers.java")
	masters := daemons.LaunchMasters(t, daemons.FreeAddrs(1))
	masters.AwaitLeader()
	p := startJava(t, classes+":"+classpath, "Misuse", masters.Addrs[0])
	// The program prints a line after each phase that it survives.
	p.awaitLine("exception aborted only its own driver")
	p.awaitLine("garbage collected")
	if err := p.wait(); err != nil {
		t.Errorf("%v\n%s", err, p.output())
	}
	// Its shutdown hook prints the results of stop() and join().
	p.checkPrinted("hook: DRIVER_STOPPED DRIVER_STOPPED")
}

// TestJavaLocal checks that the master address "local" makes the driver start a private cluster,
// which runs tasks and leaves no temporary files behind.
func TestJavaLocal(t *testing.T) {
	classpath := native.Jars(t, "org.apache.mesos:mesos:1.11.0", "com.google.protobuf:protobuf-java:3.5.0")
	classes := native.Compile(t, classpath, "testdata/jvm/Drivers.java")
	dir, err := os.MkdirTemp("", "mezzo") // t.TempDir is too long for unix socket paths (108 bytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	file := filepath.Join(t.TempDir(), "end")
	// The driver runs the mezzo that it finds in PATH, which takes its flags from MESOS_* variables.
	t.Setenv("PATH", filepath.Dir(native.Binary(t))+":"+os.Getenv("PATH"))
	for name, value := range map[string]string{
		"TMPDIR": dir, "MESOS_ISOLATION": "none", "MESOS_CONTAINERD": "private", "MESOS_RESOURCES": "cpus:4;mem:2048",
	} {
		t.Setenv(name, value)
	}
	// The scheduler launches 2 tasks and, once they are running, prints a reply from its executor.
	// The tasks finish once the test creates the file "end".
	p := startJava(t, classes+":"+classpath, "Drivers", "scheduler", "local", "2", file)
	p.awaitLine("message hello back")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := p.wait(); err != nil {
		t.Errorf("%v\n%s", err, p.output())
	}
	p.checkPrinted("all finished")
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
