package native

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// toolTimeout bounds one run of Maven, javac or pip. The first run downloads packages.
const toolTimeout = 10 * time.Minute

// Libmesos returns the path of the libmesos.so under test, from MEZZO_LIBMESOS.
func Libmesos(tb testing.TB) string {
	tb.Helper()
	lib := os.Getenv("MEZZO_LIBMESOS")
	if lib == "" {
		testenv.Skip(tb, "MEZZO_LIBMESOS is not set: run `make libmesos`, and set it to the library's path")
	}
	if _, err := os.Stat(lib); err != nil {
		tb.Fatal(err)
	}
	return lib
}

// Jars downloads artifacts, each given as "group:artifact:version", from Maven Central and returns
// a class path that contains them and their dependencies.
func Jars(tb testing.TB, artifacts ...string) string {
	tb.Helper()
	testenv.NotShort(tb, "runs Maven")
	NeedMavenCentral(tb)
	dir := tb.TempDir()
	// Let Maven resolve the class path of a dummy project that depends on the artifacts.
	var deps strings.Builder
	for _, a := range artifacts {
		part := strings.Split(a, ":")
		deps.WriteString("<dependency><groupId>" + part[0] + "</groupId><artifactId>" + part[1] +
			"</artifactId><version>" + part[2] + "</version></dependency>")
	}
	pom := filepath.Join(dir, "pom.xml")
	err := os.WriteFile(pom, []byte(`<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>`+
		`<groupId>mezzo.test</groupId><artifactId>classpath</artifactId><version>1</version><dependencies>`+
		deps.String()+`</dependencies></project>`), 0o600)
	if err != nil {
		tb.Fatal(err)
	}
	list := filepath.Join(dir, "classpath")
	runTool(tb, "mvn", "--batch-mode", "--quiet", "-f", pom, "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:build-classpath",
		"-Dmdep.outputFile="+list)
	b, err := os.ReadFile(list)
	if err != nil {
		tb.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

// Compile compiles Java files and returns the directory with their classes.
func Compile(tb testing.TB, classpath string, files ...string) string {
	tb.Helper()
	dir := tb.TempDir()
	runTool(tb, "javac", append([]string{"-nowarn", "-Xlint:-options", "-source", "8", "-target", "8", "-cp", classpath, "-d", dir},
		files...)...)
	return dir
}

// runTool runs a build tool and fails the test if the tool fails or exceeds toolTimeout.
func runTool(tb testing.TB, name string, args ...string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), toolTimeout)
	defer cancel()
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		tb.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}
