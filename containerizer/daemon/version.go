package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"strconv"
	"strings"

	"mezzo/api/errs"
)

// Version holds the versions of the programs that run containers.
type Version struct {
	Containerd string // as containerd reports it, "v2.0.1"
	Runc       string // "1.2.8"; empty if runc is not in PATH
}

// preflight stores the versions of containerd and runc in d and logs them. It warns if runc is
// missing or has a known vulnerability.
func (d *Daemon) preflight(ctx context.Context, log *slog.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	v, err := d.client.Version(ctx)
	if err != nil {
		return fmt.Errorf("ask containerd at %s for its version: %w: %w", d.address, err, errs.Unavailable)
	}
	d.version = Version{Containerd: v.Version, Runc: runcVersion(ctx)}
	log.Info("containerd found", "address", d.address, "private", d.private,
		"containerd", d.version.Containerd, "runc", d.version.Runc)
	if w := runcWarning(d.version.Runc); w != "" {
		log.Warn(w, "runc", d.version.Runc)
	}
	return d.findStorage(ctx)
}

// CheckUserNamespaces returns an error if this runc can't mount volumes in a user namespace.
//
// Source: runc's changelog, 1.1.0.
func (v Version) CheckUserNamespaces() error {
	if n, ok := parseVersion(v.Runc); ok && n[0] == 1 && n[1] < 1 {
		return fmt.Errorf("user namespaces need runc 1.1 or later, and this is %s: %w", v.Runc, errs.Unsupported)
	}
	return nil
}

// runcVersion returns the version of the runc in this process's PATH; empty if there is none.
// containerd normally uses the same one.
func runcVersion(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "runc", "--version").Output()
	if err != nil {
		return ""
	}
	first, _, _ := strings.Cut(string(out), "\n")
	return strings.TrimSpace(strings.TrimPrefix(first, "runc version "))
}

// runcWarning returns a warning if there is a known problem with this version of runc; otherwise
// it is empty.
//
// Source: the advisories for CVE-2025-31133, CVE-2025-52565 and CVE-2025-52881, fixed in
// 1.2.8, 1.3.3 and 1.4.0.
func runcWarning(version string) string {
	v, ok := parseVersion(version)
	switch {
	case version == "":
		return "no runc in PATH: install it, unless containerd is configured to use another runtime"
	case !ok: // unknown format
		return ""
	case v[0] > 1, v[0] == 1 && v[1] >= 4,
		v[0] == 1 && v[1] == 3 && v[2] >= 3,
		v[0] == 1 && v[1] == 2 && v[2] >= 8:
		return "" // has the fixes
	default:
		return "with this runc, a hostile image can take over the machine (CVE-2025-31133, CVE-2025-52565, " +
			"CVE-2025-52881): install 1.2.8 or later before you run images that you do not trust"
	}
}

// parseVersion returns the major, minor and patch numbers of a version: 1, 1, 5 for "1.1.5+ds1".
func parseVersion(s string) (v [3]int, ok bool) {
	s = strings.TrimPrefix(s, "v")
	if i := strings.IndexAny(s, "+-~"); i >= 0 {
		s = s[:i]
	}
	parts := strings.Split(s, ".")
	if len(parts) != 3 {
		return v, false
	}
	for i, p := range parts {
		n, err := strconv.Atoi(p)
		if err != nil || n < 0 {
			return v, false
		}
		v[i] = n
	}
	return v, true
}
