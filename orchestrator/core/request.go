package core

import (
	"time"

	"mezzo/api/mezzo/backup"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/adoption"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/snapshots"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// These methods take the requests of users. Their results have no team, and a refused request returns a *proposal.Refusal. Answer
// the user after the records of the next Flush are saved. The methods that they call have the details.

// UseSharedPaths turns a submitted service's mounts of shared host paths into shares. Call it before Plan.
func (c *Core) UseSharedPaths(project string, next *spec.Service, declared string) {
	volume.UseSharedPaths(c.store, project, next, declared)
}

// Plan returns what Submit would do, and the services that it would rewrite. The others keep their spec and their grant. A refused
// submission has rewrites too.
func (c *Core) Plan(sub api.Submission) (api.Plan, []proposal.Rewrite, error) {
	p := c.planner.ProposeSubmission(sub)
	plan, err := p.Result()
	return plan, p.Rewrites, err
}

// Submit makes a project the desired state.
func (c *Core) Submit(now time.Time, sub api.Submission, by state.Author) (api.Plan, error) {
	c.store.SetNow(now)
	return c.planner.Submit(sub, by)
}

// PlanCommand returns what Command would do.
func (c *Core) PlanCommand(cmd api.Command) (api.Plan, error) {
	return c.planner.ProposeCommand(cmd).Result()
}

// CommandRewrites returns the services that Command would rewrite.
func (c *Core) CommandRewrites(cmd api.Command) []proposal.Rewrite {
	return c.planner.ProposeCommand(cmd).Rewrites
}

// Command changes a project or one of its services.
func (c *Core) Command(now time.Time, cmd api.Command, by state.Author) (api.Plan, error) {
	c.store.SetNow(now)
	return c.planner.ProposeCommand(cmd).ApplyAs(by)
}

// OneOffs returns the queue, which accepts, finds and ends one-off jobs.
func (c *Core) OneOffs() *batch.Queue { return c.queue }

// Snapshots returns the controller of the team's policies and snapshots.
func (c *Core) Snapshots(now time.Time) *snapshots.Controller {
	c.store.SetNow(now)
	return c.volumes.Snapshots
}

// UseVolume performs the command api.UseVolume, or only checks it if that is a dry run. at is its agent.
func (c *Core) UseVolume(now time.Time, cmd api.Command, at volumes.Place) (api.Plan, error) {
	return c.volumes.Use(now, cmd, at)
}

// StartTransfers starts the moves or restores of a request, or only plans them if that is a dry run. See volumemove.Mover.Start.
func (c *Core) StartTransfers(
	now time.Time, req api.TransferRequest, user string, allowed func(string) error, unanswered ...string,
) (api.Transfers, error) {
	return c.mover.Start(now, req, user, allowed, unanswered)
}

// CancelTransfer ends the open transfer with an ID, or that of a volume.
func (c *Core) CancelTransfer(now time.Time, id, user string, allowed func(string) error) (api.Transfer, error) {
	return c.mover.CancelTransfer(now, id, user, allowed)
}

// ForgetOldCopy removes the record of an old copy that its agent has deleted.
func (c *Core) ForgetOldCopy(now time.Time, old api.OldCopy) { c.mover.ForgetOldCopy(now, old) }

// Adopt records the tasks that a restored backup lacks, and returns how many it has not adopted yet.
func (c *Core) Adopt(now time.Time, all []adoption.Found) (pending int) {
	c.store.SetNow(now)
	return adoption.Adopt(c.store, c.queue, all)
}

// NoteEnded takes the tasks that have ended, during the pause after a restore.
func (c *Core) NoteEnded(now time.Time, ended []adoption.Found) {
	c.store.SetNow(now)
	adoption.NoteEnded(c.store, ended)
}

// Review compares a restored backup with the tasks and the volumes. If final is set, it also prepares the end of the pause.
func (c *Core) Review(now time.Time, inventory adoption.Inventory, final bool) []backup.Finding {
	c.store.SetNow(now)
	return adoption.Review(c.store, c.queue, inventory, final)
}
