package native

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
)

// Rsyslog returns the command line of the rsyslogd in PATH, or else of the one that test/deps.sh has unpacked.
func Rsyslog(tb testing.TB) []string {
	tb.Helper()
	if path, err := exec.LookPath("rsyslogd"); err == nil {
		return []string{path}
	}
	cache, _ := os.UserCacheDir()
	root := filepath.Join(cache, "mezzo/test/rsyslog")
	modules, _ := filepath.Glob(root + "/usr/lib/*/rsyslog")
	if len(modules) == 0 {
		testenv.Skip(tb, "needs rsyslog: run test/integration/evidence/rsyslog.sh")
	}
	return []string{"env", "LD_LIBRARY_PATH=" + filepath.Dir(modules[0]), root + "/usr/sbin/rsyslogd", "-M", modules[0]}
}
