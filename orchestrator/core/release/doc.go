// Package release keeps the numbered releases of projects, and decides when a project goes back to an earlier one.
//
// A release names one version of each service, and lists what its submission has changed. It replaces no task: the rollouts of
// its services do that, and the release only watches them. It has succeeded when all of them have, and has failed with the first
// that fails. A success is final.
//
//	release 1   web v1   worker v1   db v1                succeeded
//	release 2   web v2   worker v2   db v1   cache v1     worker fails: web returns to v1, and cache is removed
//
// Some changes can't be undone by starting the old version again: a migration, and a new image on a service's data. A release
// records such a change as started in the Flush that saves its first task, and so before that task is launched. From then on,
// neither the release nor one of its services goes back by itself. The exception is a migration that has completed, if the
// release's file has accepted that.
//
// This package says which versions a project returns to. Package admission checks that, and makes the change, as it does for a
// rollback of one service. docs/design/services.md#releases has the reasons.
//
//mezzo:pure package
package release
