package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"

	"mezzo/test/bench/closed"
)

// compareSecurity implements -security. It prints the median launch time in three clusters: one
// without security, one with TLS, logins and ACLs, and one that also uses user namespaces. The
// clusters share one containerd and take turns launching, so that they run under the same load.
func compareSecurity(ctx context.Context, bin, dir, socket, image string, rounds int) (err error) {
	rows := []*struct {
		name, userNamespaces string
		closed               bool // requires certificates and logins
		framework            *framework
		took                 []time.Duration
	}{
		{name: "open", userNamespaces: "off"},
		{name: "TLS, logins, rules", userNamespaces: "off", closed: true},
		{name: "and user namespaces", userNamespaces: "required", closed: true},
	}
	for _, row := range rows {
		clusterDir, err := os.MkdirTemp(dir, "")
		var secrets *closed.Cluster
		if err == nil && row.closed {
			secrets, err = closed.Bootstrap(filepath.Join(clusterDir, "master"))
		}
		if err != nil {
			return err
		}
		c, err := startCluster(ctx, bin, clusterDir, socket, secrets, "--user_namespaces="+row.userNamespaces)
		if err != nil {
			return err
		}
		defer c.stop()
		if row.framework, err = subscribe(ctx, c, image); err != nil {
			return err
		}
	}
	for i := range rounds * len(rows) {
		row := rows[(i+i/len(rows))%len(rows)] // the order changes from round to round
		took, err := row.framework.launch(ctx)
		if err = errors.Join(err, row.framework.killAll(ctx)); err != nil {
			return err
		}
		row.took = append(row.took, took)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "ACCEPT to TASK_RUNNING, %d each\tp50\tratio\t\n", rounds)
	for _, row := range rows {
		p50 := percentile(row.took, 50)
		fmt.Fprintf(w, "%s\t%v\t%.2f\t\n", row.name, p50.Round(100*time.Microsecond), float64(p50)/float64(percentile(rows[0].took, 50)))
	}
	return w.Flush()
}
