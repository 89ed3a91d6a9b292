package setup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/wire/routes"
)

// This file decides, before anything is written, whether a new cluster encrypts and whether a new agent uses user namespaces.
// The decision goes into the drop-in, so that a daemon fails instead of dropping the protection later.

// Gap is a protection that this machine can't give.
type Gap struct {
	Problem  string // what is missing and what follows from it, as a clause without a full stop
	Question string
	Flag     string // the --set that accepts the gap
}

const (
	encryptionFlag     = "network_encryption"
	userNamespacesFlag = "user_namespaces"
)

// planProtection requires the protections that the machine can give, and asks about the others. A setting that the operator has
// given, in --set or in a file, is the answer. A machine that was set up before keeps what it has.
func (r *run) planProtection(ctx context.Context) error {
	var gaps []Gap
	if r.createsCluster() {
		switch {
		case r.master.flag(encryptionFlag) == "on" && !r.NoAgent && !r.HasWireGuard():
			return fmt.Errorf("%s sets %s=on, but %s: %s: %w",
				r.master.flags.Source(encryptionFlag), encryptionFlag, routes.NoWireGuard, routes.InstallWireGuard, errs.Unsupported)
		case r.master.flags.Given(encryptionFlag):
		case r.HasWireGuard():
			r.master.values[encryptionFlag] = "on"
		default:
			// A "yes" stores auto, not off. The cluster can then be encrypted later, and this master won't undo that when it leads.
			r.master.values[encryptionFlag] = "auto"
			gaps = append(gaps, r.encryptionGap())
		}
	}
	if a := r.agent; slices.Contains(r.wanted, a) && (a.stored == nil || a.machine == nil) && !a.flags.Given(userNamespacesFlag) {
		a.values[userNamespacesFlag] = "required"
		if err := r.TryUserNamespaces(ctx, a.flag("work_dir"), a.flag("oci_runtime")); err != nil {
			a.values[userNamespacesFlag] = "off"
			gaps = append(gaps, Gap{
				Problem: fmt.Sprintf("this machine can't run containers in user namespaces (%s), so root in a container would be root "+
					"on the machine", errs.Text(err)),
				Question: "Run containers without user namespaces?", Flag: "--set=agent." + userNamespacesFlag + "=off",
			})
		}
	}
	if len(gaps) == 0 {
		return nil
	}
	return r.Accept(ctx, gaps)
}

// createsCluster reports whether this run sets up the first master of a new cluster. That includes the repeat of a run that was
// killed after it had created the certificate authority. A master that was restored from a backup has a log.
func (r *run) createsCluster() bool {
	_, noLog := os.Stat(filepath.Join(r.master.flag("work_dir"), "log"))
	return r.token == nil && r.master.stored == nil && r.master.joinedWith == "" && noLog != nil
}

func (r *run) encryptionGap() Gap {
	fix := "check that `modprobe wireguard` works"
	if r.NoAgent {
		fix = "if the agents have it, add --set=master." + encryptionFlag + "=on"
	}
	return Gap{
		Problem: fmt.Sprintf("this machine's kernel has no WireGuard (%s), so anyone on the network between the machines could read and "+
			"forge the traffic between tasks", fix),
		Question: "Create the cluster without encryption?", Flag: "--set=master." + encryptionFlag + "=off",
	}
}
