package cmdutil

import (
	"context"
	"fmt"
	"io"

	"mezzo/api/errs"
	"mezzo/api/mezzo/repository"
	"mezzo/cli/internal/output"
)

// PrintExposure prints what a machine that was just revoked can still do, and how an admin ends that. The masters don't record
// which agent has got which keys, so the text assumes the worst.
func PrintExposure(ctx context.Context, w io.Writer, op *Operator, isMaster bool) {
	if isMaster { // until the rotation, a thief can sign tickets and logins, and so get each new key
		fmt.Fprintln(w, "It knew the CA's key. If it was stolen, first replace the CA: mezzo admin authority rotate --notice=0s")
	}
	status, err := op.Client.Repository(ctx)
	if err != nil {
		fmt.Fprintf(w, "Can't tell where snapshots go: %s\nIf the machine was stolen, and `mezzo admin repository show` lists a bucket, "+
			"replace its credentials.\n", output.OneLine(errs.Text(err)))
		return
	}
	printBucketSteps(w, status)
	switch {
	case len(status.Keys) == 0:
	case isMaster:
		fmt.Fprintln(w, "It knew the key for all snapshots, and for the masters' backups. If it was stolen, replace that key:\n"+
			"  openssl rand -hex 32 | tee mezzo.key.new | mezzo admin repository key --import\n"+
			"Existing repositories keep the old key, also for new snapshots: see \"Replace the key\" in docs/operation/repository.md.")
	default:
		fmt.Fprintln(w, "It can't reach the snapshots on other agents any more.\n"+
			"It may know the keys of teams, and so read the snapshots that it stores or has copied: see docs/operation/repository.md.")
	}
}

// printBucketSteps prints how to replace the credentials of all buckets. Each `mezzo admin repository set` also sends new snapshots to its
// bucket, so the last command brings back the present setting.
func printBucketSteps(w io.Writer, status repository.Status) {
	if status.Bucket == nil && len(status.Earlier) == 0 {
		return
	}
	set := func(b repository.Bucket) {
		flags := output.OrEmpty(b.Endpoint != "", " --endpoint="+b.Endpoint) + output.OrEmpty(b.Region != "", " --region="+b.Region)
		fmt.Fprintf(w, "  mezzo admin repository set %s --access-key=NEW\n", output.OneLine(b.URL+flags))
	}
	fmt.Fprintln(w, "It may know the credentials for S3, and can then STILL read, change and delete what is there, also new snapshots.\n"+
		"If it was stolen, delete those credentials on the S3 server now, create new ones, and run:")
	for _, b := range status.Earlier {
		set(b)
	}
	if status.Bucket != nil {
		set(*status.Bucket)
	} else {
		fmt.Fprintln(w, "  mezzo admin repository unset")
	}
}
