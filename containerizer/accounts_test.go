package containerizer

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

// TestCostOfAccounts counts what the lookup of a user allocates. A tenant writes both files, and each `exec` reads them.
func TestCostOfAccounts(t *testing.T) {
	const user = "u:x:1000:1000::/home/u:/bin/sh\n"
	numbered := func(format string, n int) string {
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, format, i)
		}
		return text.String()
	}
	for name, tc := range map[string]struct {
		passwd, group string
		want          error
	}{
		"a large site": {user + numbered("user%d:x:1:1::/home:/bin/sh\n", 10_000), numbered("g:x:%d:u\n", 1000), nil},
		"members":      {user, "g:x:1:" + strings.Repeat(",", 1_000_000), errs.Invalid},
		"fields":       {user, "g" + strings.Repeat(":", 1_000_000), errs.Invalid},
		"lines":        {user + strings.Repeat("a\n", 99_000), "", errs.Invalid},
		"groups":       {user, numbered("g:x:%d:u\n", 5000), errs.Invalid},
		"home":         {"u:x:1000:1000::/" + strings.Repeat("x", 60_000) + ":/bin/sh\n", "", errs.Invalid},
	} {
		dir := t.TempDir()
		err := errors.Join(os.Mkdir(dir+"/etc", 0o700),
			os.WriteFile(dir+"/etc/passwd", []byte(tc.passwd), 0o600), os.WriteFile(dir+"/etc/group", []byte(tc.group), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		allocated := testenv.AllocatedBy(func() {
			var passwd, group []byte
			if passwd, group, err = readAccounts(dir); err == nil {
				_, err = findAccount("u", passwd, group)
			}
		})
		if !errors.Is(err, tc.want) || allocated > 12<<20 {
			t.Errorf("%s: allocated %d MiB, and got %v; want %v", name, allocated>>20, err, tc.want)
		}
	}
}
