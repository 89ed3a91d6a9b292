package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
)

// operation is a kind of step.
type operation struct {
	// usage is the name, and the arguments. Generate fills in those in capitals: see generator.fill.
	usage string
	// weight says how often Generate chooses it.
	weight int
	// play performs a step. It must do nothing if the step makes no sense, because Shrink removes earlier ones.
	play func(*world, arguments)
}

// operations lists all that a story can do. A HOST is h1, h2 and so on, or "leader", or "there" for the place of the last
// await. A fault with a DURATION ends after that time, or with the story.
var operations = []operation{
	{"wait DURATION", 0, func(w *world, a arguments) { w.pass(a.duration(0)) }},
	{"await EVENT", 0, await},
	{"expect-success ID", 0, expectSuccess},
	{"expect-share NUMBER", 0, expectShare},
	{"expect-running NAME NUMBER", 0, expectRunning},
	{"expect-spoiled NUMBER", 0, expectSpoiled},
	{"expect-schedule NAME DURATION", 0, expectSchedule},
	{"expect-borrowers NUMBER", 0, expectBorrowers},

	// What users do.
	{"up SERVICE", 3, up},
	{"up JOB", 4, up},
	{"update NAME image=NUMBER", 4, update},
	{"resize NAME mem=MEGABYTES", 2, update},
	{"scale NAME NUMBER", 2, scale},
	{"restart NAME", 1, restart},
	{"down NAME", 1, down},
	{"run PROGRAM", 4, run},
	{"run-array PROGRAM", 3, runArray},
	{"run-sweep NUMBER PROGRAM", 0, runSweep},
	{"run-gang RANKS PROGRAM", 4, runGang},
	{"hold DURATION NUMBER", 4, holdJob},
	{"retry-job", 2, retryJob},
	{"run-driver DURATION SIZE TEAM", 0, runDriver},
	{"run-stream NUMBER PROGRAM", 0, runStream},
	{"kill ID", 0, func(w *world, a arguments) { killJob(w, a.word(0)) }},
	{"quota ROLE QUOTA", 0, setQuota},
	{"rival DURATION NUMBER", 0, startRival},
	{"reuse-ids", 0, startReuser},
	{"drain HOST DURATION", 1, drain},
	{"drain HOST DURATION DURATION", 1, drain},
	{"snapshot VOLUME", 2, takeSnapshot},
	{"move VOLUME", 3, startTransfer(api.Move)},
	{"move VOLUME HOST", 1, startTransfer(api.Move)},
	{"restore VOLUME", 1, startTransfer(api.Restore)},
	{"restore VOLUME HOST", 1, startTransfer(api.Restore)},
	{"return VOLUME", 1, startTransfer(api.Return)},
	{"cancel VOLUME", 1, cancelTransfer},
	{"recover HOST OUTAGE", 2, recoverMachine},

	// What users do with the databases of a file; see addEdits.
	{"edit DATABASE EDIT ANSWERS", 0, submitFile},
	{"db-down DATABASE", 0, commandFile(api.Down)},
	{"db-scale DATABASE NUMBER ANSWERS", 0, commandFile(api.Scale)},
	{"db-rollback DATABASE ANSWERS", 0, commandFile(api.Rollback)},
	{"remove SEAT", 0, removeVolume},
	{"undelete SEAT", 0, startTransfer(api.Undelete)},
	{"former-names SEAT", 0, useFormerNames},
	{"purge SEAT", 0, purgeVolume},
	{"back-up", 0, backUp},
	{"write-late DURATION", 0, writeLate},

	// What users do with the releases of the site; see addReleases.
	{"deploy BUILD", 0, deploy},
	{"site-rollback PART", 0, commandSite(api.Rollback)},
	{"site-scale PART NUMBER", 0, commandSite(api.Scale)},
	{"site-restart PART", 0, commandSite(api.Restart)},
	{"webhook", 0, addWebhook},

	// Faults.
	{"stop-receiver DURATION", 0, stopReceiver},
	{"replace HOST OUTAGE", 1, replaceMachine},
	{"restore-masters", 0, restoreMasters},
	{"old-disks", 0, revertDisks},
	{"take-down HOST DURATION", 0, takeDown},
	{"mark-gone HOST", 0, markGone},
	{"spoil HOST DURATION", 0, spoil},
	{"new-id HOST DURATION", 0, renewAgent},
	{"power-off HOST DURATION", 8, powerOff},
	{"power-off all DURATION", 1, powerOff},
	{"shut-down HOST DURATION", 4, shutDown},
	{"kill-agent HOST DURATION", 6, onHosts(func(f *faults) *int { return &f.agentDown })},
	{"kill-master HOST DURATION", 6, onHosts(func(f *faults) *int { return &f.masterDown })},
	{"restart-agent HOST DURATION", 4, restartAgent},
	{"freeze-agent HOST DURATION", 5, onHosts(func(f *faults) *int { return &f.agentFrozen })},
	{"freeze-master HOST DURATION", 5, onHosts(func(f *faults) *int { return &f.masterFrozen })},
	{"break-runtime HOST DURATION", 3, sicken(func(f *faults) *int { return &f.runtimeBroken })},
	{"fail-check HOST DURATION", 3, sicken(func(f *faults) *int { return &f.checkFails })},
	{"isolate HOST DURATION", 6, isolate},
	{"cut HOST HOST DURATION", 4, cut(true)},
	{"cut-one-way HOST HOST DURATION", 4, cut(false)},
	{"flap HOST MOMENT MOMENT NUMBER", 3, flap},
	{"step-clock HOST DURATION DURATION", 0, stepClock}, // the offset comes first; see addClockSteps
	{"crash NAME", 5, crash},
	{"surge NAME DURATION", 0, surge},
}

func (o operation) name() string {
	name, _, _ := strings.Cut(o.usage, " ")
	return name
}

func (w *world) perform(step Step) {
	i := slices.IndexFunc(operations, func(o operation) bool { return o.name() == step[0] })
	if i < 0 {
		w.fail(Invalid, "there is no operation %q", step[0])
	}
	if step[0] != "wait" {
		w.checks.steps++
	}
	operations[i].play(w, arguments{w, step})
}

// maxAwait is how long await waits for an event that does not come.
const maxAwait = 3 * time.Second

// await waits for an event, so that the next step strikes in the middle of something.
func await(w *world, a arguments) {
	if w.awaited = a.word(0); !slices.Contains(awaitable, w.awaited) {
		a.invalid(fmt.Errorf("want one of %v", awaitable))
	}
	w.pass(maxAwait)
}

// awaitable lists the events for await: a leader is elected, proposes an entry of the log, or sends a task; an agent's
// Hello arrives, or the agent begins to write its checkpoint; a program starts, or exits; a step on a volume ends.
var awaitable = []string{"election", "commit", "launch", "hello", "sync", "start", "exit", "step"}

// arguments reads the arguments of a step. An invalid one ends the story.
type arguments struct {
	w    *world
	step Step
}

func (a arguments) invalid(err error) {
	if err != nil {
		a.w.fail(Invalid, "%s: %v", a.step, err)
	}
}

func (a arguments) word(i int) string {
	if i+1 >= len(a.step) {
		a.w.fail(Invalid, "%s: an argument is missing", a.step)
	}
	return a.step[i+1]
}

func (a arguments) duration(i int) time.Duration {
	d, err := time.ParseDuration(a.word(i))
	a.invalid(err)
	return d
}

func (a arguments) number(i int) int { return a.parseNumber(a.word(i)) }

func (a arguments) parseNumber(text string) int {
	n, err := strconv.Atoi(text)
	a.invalid(err)
	return n
}

// hosts returns no machine if the cluster lacks the one that is named.
func (a arguments) hosts(i int) []*machine {
	w, name := a.w, a.word(i)
	switch m := w.machine(name); {
	case m != nil:
		return []*machine{m}
	case name == "all":
		return w.machines
	case name == "there":
		return []*machine{w.there}
	case name == "leader" && w.log.leader != nil:
		return []*machine{w.log.leader.host}
	case name != "leader" && !strings.HasPrefix(name, "h"):
		w.fail(Invalid, "%s: %q is no host", a.step, name)
	}
	return nil
}
