package fetch

import (
	"os"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// TestFormatByContent checks that an archive is unpacked even if its name promises another format.
func TestFormatByContent(t *testing.T) {
	file := regFile("BZh", "x") // a tar archive with this member begins like bzip2
	plain := tarOf(t, file)
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer encoder.Close()
	archives := map[string][]byte{"tar": plain, "gzip": gzipOf(t, plain), "zstd": encoder.EncodeAll(plain, nil), "zip": zipOf(t, file)}
	for format, content := range archives {
		for _, name := range []string{"a.tar", "a.tar.gz", "a.tbz2", "a.txz", "a.tar.zst", "a.zip"} {
			dir := t.TempDir()
			err := unpack(t, dir, name, content)
			if got, _ := os.ReadFile(dir + "/BZh"); err != nil || string(got) != "x" {
				t.Errorf("%s named %s: %q, %v", format, name, got, err)
			}
		}
	}
}
