package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// generator invents a story.
type generator struct {
	random
	story   Story
	weights []int         // of the operations; many are 0, so that stories differ more than their steps do
	pace    time.Duration // the longest usual wait
	there   bool          // the last step was an await
}

// contestEvery says which seeds give a story about teams that compete. Such a story costs more than twice as much as others.
const contestEvery = 10

// editsEvery says which seeds give a story about edits of a file: 3, 8, 13 and so on.
const editsEvery = 5

// releasesEvery says which seeds give a story about the releases of a project: 1, 11, 21 and so on.
const releasesEvery = 10

// borrowingEvery says which seeds give a story about borrowers: 7, 17, 27 and so on.
const borrowingEvery = 10

// restartsEvery says which seeds give a story about replicas that restart on a full cluster: 19, 39, 59 and so on.
const restartsEvery = 20

// clocksEvery says which seeds give a story in which clocks step: 4, 14, 24 and so on.
const clocksEvery = 10

// Generate returns the story of a seed.
func Generate(seed uint64) Story {
	g := &generator{random: newRandom(seed, "story"), story: Story{Seed: seed}}
	g.story.Machines = pick(g.random, 3, 3, 3, 3, 4, 5)
	g.pace = pick(g.random, 3*time.Second, 10*time.Second, 10*time.Second, 40*time.Second)
	if seed%contestEvery == 0 {
		g.addContest()
		return g.story
	}
	if seed%releasesEvery == 1 {
		g.addReleases()
		return g.story
	}
	if seed%borrowingEvery == 7 {
		g.addBorrowing()
		return g.story
	}
	if seed%restartsEvery == restartsEvery-1 {
		g.addRestarts()
		return g.story
	}
	if seed%editsEvery == editsEvery-2 {
		g.addEdits()
		return g.story
	}
	for _, o := range operations {
		g.weights = append(g.weights, o.weight*pick(g.random, 0, 1, 1, 3))
	}
	if seed%contestEvery == contestEvery/2 {
		g.add("reuse-ids")
	}
	if g.oneIn(4) {
		g.add("webhook")
	}
	g.add("up SERVICE")
	g.add("up SERVICE")
	g.add("up JOB")
	if g.oneIn(4) { // see checks.expectRepair
		g.add("wait 30s")
		g.add("power-off HOST 2m")
		g.add("wait " + pick(g.random, "20s", "20s", "20s", "100s"))
	}
	busy := g.oneIn(3) // faults strike in the middle of transfers
	if busy {
		g.add("up db volume")
		g.add("wait 10s")
		g.add("snapshot db_data")
		g.add("wait 5s")
	}
	if !busy && g.oneIn(3) { // a writer is cut off for about as long as its lease, or for much longer
		g.add("up db volume failover")
		g.add("await start")
		g.add("wait 70s")
		g.add("restart db")
		g.add("await start")
		g.add(pick(g.random, "isolate", "isolate", "freeze-agent", "kill-agent", "power-off") + " there SILENCE")
		g.add("wait " + g.duration(time.Second, time.Minute))
	}
	for range 10 + g.IntN(40) {
		if busy && g.oneIn(3) {
			g.add(pick(g.random, "move db_data", "move db_data", "move VOLUME", "restore db_data", "restore db_data HOST", "return db_data"))
			for range g.IntN(7) {
				g.add("await step")
			}
		}
		g.add(g.choose())
		switch n := g.IntN(1000); {
		case n < 350:
			g.add("await EVENT")
		case n < 900:
			g.add("wait " + g.duration(100*time.Millisecond, g.pace))
		case n == 900: // beyond the timeouts of ten minutes
			g.add("wait 11m")
		}
	}
	if seed%clocksEvery == 4 {
		g.addClockSteps()
	}
	return g.story
}

// addContest adds the steps of teams whose jobs and gangs want more than the cluster has. It has few faults, because most
// promises to gangs hold only in a calm cluster.
func (g *generator) addContest() {
	usages := []string{
		"run-gang RANKS PROGRAM SIZE TEAM", "run-gang RANKS PROGRAM SIZE TEAM", "run-gang RANKS takes=1m SIZE TEAM",
		"run PROGRAM SIZE TEAM", "run takes=1h SIZE TEAM", "run takes=1h SIZE TEAM",
		"run takes=1h SIZE TEAM preemptible", "run takes=1h SIZE TEAM preemptible", "run takes=1h SIZE TEAM LIMIT",
		"run-driver 20s SIZE TEAM",
	}
	if g.oneIn(2) {
		g.add("up web replicas=" + pick(g.random, "1", "2", "3") + " cpus=" + pick(g.random, "4", "10"))
		usages = append(usages, "crash web", "crash web")
	}
	if g.oneIn(2) {
		usages = append(usages, "quota ROLE QUOTA")
		for range 1 + g.IntN(3) {
			g.add("quota ROLE QUOTA")
		}
	}
	if g.oneIn(2) {
		fault := pick(g.random, "power-off", "isolate", "kill-agent")
		usages = append(usages, "drain HOST DURATION", "kill-master leader DURATION", fault+" HOST DURATION")
	}
	steps, rivalAt := 8+g.IntN(10), g.IntN(16)
	for i := range steps {
		if i == rivalAt {
			g.add("rival 1h 8")
		}
		g.add(pick(g.random, usages...))
		g.add(pick(g.random, "await EVENT", "wait MOMENT", "wait MOMENT", "wait 20s"))
	}
	if g.oneIn(2) { // The long jobs go on, so a gang may stall.
		g.add("run takes=1s cpus=4 team=green")
		g.add("wait 2m")
	}
}

// borrowingSteps has the kinds of steps for addBorrowing. A job of size 16 fits beside no replica of a large service.
var borrowingSteps = []string{
	"run takes=1h size=LARGE TEAM preemptible; run takes=1h size=LARGE TEAM preemptible; run takes=1h size=SMALL TEAM preemptible",
	"run PROGRAM size=LARGE TEAM preemptible", "run takes=1h size=LARGE TEAM preemptible idle",
	"run takes=1h size=SMALL TEAM preemptible retries=1",
	"run takes=1h size=SMALL TEAM", "run PROGRAM size=SMALL TEAM", "run takes=1h size=SMALL TEAM idle",
	"quota ROLE limit CAP", "crash web", "kill-agent HOST DURATION; surge web MOMENT",
	"drain HOST DURATION", "kill-master leader DURATION", "surge web MOMENT; await commit; kill-master leader DURATION",
	"power-off HOST DURATION", "isolate HOST DURATION", "restart-agent HOST DURATION",
}

// addBorrowing adds a service that reserves much and uses little, except during its surges, and jobs that want the idle capacity.
func (g *generator) addBorrowing() {
	g.add("up web global idle size=" + pick(g.random, "12", "20", "20"))
	g.add("wait " + pick(g.random, "10s", "50s", "50s"))
	for range 2 + g.IntN(3) {
		g.addSteps(2+g.IntN(5), borrowingSteps, "await EVENT", "wait MOMENT", "wait MOMENT")
		g.add("surge web MOMENT")
		g.add(pick(g.random, "await exit", "wait MOMENT", "wait 20s", "wait 60s"))
	}
}

// restartSteps has the kinds of steps for addRestarts.
var restartSteps = []string{
	"crash web", "crash web; wait 4s; crash web; wait 4s; crash web", "update web image=NUMBER", "restart web",
	"update web image=NUMBER; await start; crash web", "run-gang RANKS takes=1m SIZE TEAM", "run takes=1h cpus=SMALL TEAM preemptible",
	"crash web; await EVENT; kill-master leader DURATION", "kill-master leader DURATION; crash web",
	"update web image=NUMBER; await EVENT; kill-master leader DURATION",
	"drain HOST DURATION", "restart-agent HOST MOMENT; crash web",
}

// addRestarts adds a service whose replicas crash and are updated, while jobs fill the cluster, and more of them wait.
func (g *generator) addRestarts() {
	g.add("up web " + pick(g.random, "replicas=1", "replicas=2", "replicas=3", "global") + " SIZE" + pick(g.random, "", " stop-first"))
	g.add("wait 20s")
	for range 2 {
		g.add(fmt.Sprint("run-stream ", 2*g.story.Machines, " takes=1h cpus=", pick(g.random, 8, 12), " TEAM"))
	}
	g.add("wait 10s")
	g.addSteps(3+g.IntN(8), restartSteps, "await EVENT", "wait MOMENT", "wait MOMENT", "wait 30s")
}

// addSteps adds random steps of some kinds, with a pause after each. It always uses the first kind, and only some of the others.
// Semicolons separate the steps of one kind.
func (g *generator) addSteps(count int, all []string, pauses ...string) {
	kinds := []string{all[0]}
	for _, kind := range all {
		kinds = append(kinds, slices.Repeat([]string{kind}, pick(g.random, 0, 0, 1, 2))...)
	}
	for range count {
		for usage := range strings.SplitSeq(pick(g.random, kinds...), ";") {
			g.add(usage)
		}
		g.add(pick(g.random, pauses...))
	}
}

// releaseSteps has the kinds of steps for addReleases.
var releaseSteps = []string{
	"deploy BUILD STYLE", "deploy BUILD BUILD STYLE", "deploy front=good worker=good STYLE", "deploy front=good worker=FLAW STYLE",
	"deploy migrate=good front=good BUILD STYLE", "deploy", "deploy worker=none",
	"site-rollback all", "site-rollback all NUMBER", "site-rollback PART", "site-scale SCALED NUMBER", "site-restart PART",
	"snapshot site_data; wait 8s; restore site_data", "move site_data", "drain HOST OUTAGE", "shut-down HOST DURATION",
	"replace HOST OUTAGE", "crash site/PART", "stop-receiver OUTAGE",
	"power-off HOST OUTAGE", "power-off all DURATION", "kill-master leader DURATION", "await commit; kill-master leader DURATION",
	"kill-agent HOST DURATION", "isolate HOST DURATION", "freeze-master leader DURATION",
	"power-off HOST SILENCE; wait 45s",
}

// addReleases adds the steps of a user who deploys good and bad releases. Most stories end with a release whose result is certain.
func (g *generator) addReleases() {
	g.add("webhook")
	g.add("deploy front=good worker=good" + pick(g.random, "", " store=good") + pick(g.random, "", " migrate=good"))
	g.add(pick(g.random, "wait 20s", "wait 20s", "wait MOMENT"))
	g.addSteps(g.IntN(16), releaseSteps, "await EVENT", "wait MOMENT", "wait MOMENT", "wait 25s", "wait 25s", "wait 80s")
	if !g.oneIn(3) {
		g.add("deploy front=good worker=good")
		g.add("wait 40s")
		g.add(pick(g.random, "deploy front=good worker=FLAW STYLE", "deploy BUILD BUILD STYLE", "deploy migrate=good front=good worker=FLAW"))
		g.addSteps(g.IntN(4), releaseSteps[slices.Index(releaseSteps, "power-off HOST OUTAGE"):], "await EVENT", "wait MOMENT")
	}
}

// fillRelease is like fill for the words of addReleases.
func (g *generator) fillRelease(word string) string {
	switch word {
	case "PART":
		return pick(g.random, frontName, workerName, storeName)
	case "SCALED":
		return pick(g.random, frontName, workerName)
	case "FLAW":
		return pick(g.random, crashes, late, late, sick, missing)
	case "BUILD":
		flaw := g.fill("FLAW")
		return pick(g.random, "front=good", "worker=good", "store=good", "migrate=good", "front=deaf", "front="+flaw, "worker="+flaw,
			"store="+flaw, "migrate="+pick(g.random, crashes, missing))
	case "STYLE":
		return pick(g.random, "", "", "", "check", "check", "stop-first", "pause")
	}
	panic("no value for " + word)
}

// editSteps has the kinds of steps for addEdits.
var editSteps = []string{
	"edit DATABASE EDIT ANSWERS", "edit DATABASE EDIT ANSWERS", "edit DATABASE EDIT ANSWERS", "edit DATABASE EDIT EDIT ANSWERS",
	"edit DATABASE service=NUMBER image=NUMBER ANSWERS", "edit DATABASE ANSWERS",
	"db-down DATABASE", "db-down a; wait MOMENT; edit a EDIT ANSWERS", "db-down a; wait MOMENT; edit a mode=MODE ANSWERS",
	"db-scale DATABASE NUMBER ANSWERS", "db-rollback DATABASE ANSWERS", "db-rollback DATABASE project ANSWERS",
	"edit a volume=vNUMBER leave; wait MOMENT; db-rollback a ANSWERS", "edit a volume=vNUMBER leave; wait MOMENT; edit b image=bad",
	"edit a volume=vNUMBER keep; wait MOMENT; former-names a.1", "db-down a; wait MOMENT; former-names SEAT",
	"remove SEAT force", "db-down a; wait MOMENT; remove SEAT", "isolate HOST OUTAGE; wait 15s; remove SEAT force",
	"undelete SEAT", "purge SEAT",
	"snapshot SEAT", "restore SEAT", "move SEAT", "return SEAT", "recover HOST OUTAGE",
	"snapshot a.1; wait 8s; snapshot a.1; wait 8s; restore a.1 first; wait 20s",
	"drain HOST OUTAGE", "new-id HOST DURATION", "shut-down HOST DURATION",
	"replace HOST OUTAGE", "snapshot a.1; snapshot a.2; wait 8s; replace HOST OUTAGE",
	"back-up", "back-up; edit DATABASE EDIT ANSWERS; wait MOMENT; restore-masters", "restore-masters",
	"back-up; edit DATABASE EDIT ANSWERS; wait 20s; old-disks",
	"power-off HOST DURATION", "power-off all DURATION", "kill-master leader DURATION", "kill-agent HOST DURATION", "isolate HOST DURATION",
}

// addEdits adds the steps of a user who edits a file with one or two databases, and answers the plans' questions at random.
func (g *generator) addEdits() {
	if g.oneIn(3) {
		g.addLateWrites()
		return
	}
	g.add("edit a SHAPE")
	g.add("wait MOMENT")
	g.addSteps(8+g.IntN(20), editSteps, "await EVENT", "wait MOMENT", "wait MOMENT", "wait 15s")
}

// addLateWrites is like addEdits for a database with anonymous volumes, whose first writes come in the middle of the steps.
func (g *generator) addLateWrites() {
	g.add("write-late " + pick(g.random, "3s", "20s", "20s", "2m"))
	g.add("edit a kind=anonymous replicas=2")
	g.add("wait " + g.duration(2*time.Second, 6*time.Second))
	g.addSteps(3+g.IntN(12), slices.Concat(editSteps, []string{
		"isolate HOST OUTAGE", "isolate HOST OUTAGE", "kill-agent HOST OUTAGE", "power-off HOST OUTAGE", "await start; power-off there DURATION",
		"isolate HOST OUTAGE; wait 20s; power-off all DURATION", "db-scale a 0; wait MOMENT; db-scale a 3", "db-down a; wait MOMENT; edit a",
	}), "await EVENT", "wait MOMENT", "wait MOMENT", "wait 15s")
}

// fillEdit is like fill for the words of addEdits.
func (g *generator) fillEdit(word string) string {
	switch word {
	case "DATABASE":
		return pick(g.random, "a", "a", "a", "b")
	case "SEAT":
		return g.fill("DATABASE") + pick(g.random, ".1", ".1", ".2", ".3")
	case "MODE":
		return pick(g.random, "global", "replicated")
	case "SHAPE":
		return pick(g.random, "kind=named", "kind=named", "kind=own replicas=2", "kind=own mode=global", "kind=anonymous replicas=2",
			"kind=anonymous mode=global")
	case "ANSWERS":
		return pick(g.random, "", "keep", "keep", "leave", "keep leave", "share", "keep share", "keep leave share") + pick(g.random, "", " prune")
	case "EDIT":
		return placeholder.ReplaceAllStringFunc(pick(g.random, "service=NUMBER", "volume=vNUMBER", "volume=vNUMBER", "volume=DATABASE", "project",
			"image=NUMBER", "image=bad", "kind="+pick(g.random, namedKind, ownKind, anonymousKind), "target="+pick(g.random, "/data", "/var/db"),
			"replicas="+pick(g.random, "1", "2", "3"), "host="+pick(g.random, "h1", "h2", "h3", "any", "any")), g.fill)
	}
	return g.fillRelease(word)
}

// choose returns the usage of a random operation.
func (g *generator) choose() string {
	for {
		if i := g.IntN(len(operations)); g.IntN(25) < g.weights[i] || g.oneIn(1000) && operations[i].weight > 0 {
			return operations[i].usage
		}
	}
}

var placeholder = regexp.MustCompile(`[A-Z]+`)

func (g *generator) add(usage string) {
	step := Step(strings.Fields(placeholder.ReplaceAllStringFunc(usage, g.fill)))
	g.story.Steps = append(g.story.Steps, step)
	g.there = step[0] == "await"
}

// fill returns a random value for a word in capitals of an operation's usage.
func (g *generator) fill(word string) string {
	some := func(options ...string) string { return " " + pick(g.random, options...) }
	switch word {
	case "HOST":
		if g.there && !g.oneIn(4) {
			g.there = false
			return "there"
		}
		return pick(g.random, "leader", fmt.Sprint("h", 1+g.IntN(g.story.Machines)), fmt.Sprint("h", 1+g.IntN(g.story.Machines)))
	case "DURATION":
		if g.oneIn(50) {
			return "15m"
		}
		return g.duration(100*time.Millisecond, 4*g.pace)
	case "OUTAGE":
		return g.duration(5*time.Second, 2*time.Minute)
	case "SILENCE":
		return g.duration(40*time.Second, 3*time.Minute)
	case "VOLUME":
		return pick(g.random, "db_data", "db_data", "db_data", "db_data", "kv_data1", "kv_data2", "tick_data", "batch_data", "mon_data1")
	case "MOMENT":
		return g.duration(500*time.Millisecond, 15*time.Second)
	case "EVENT":
		return pick(g.random, awaitable...)
	case "NUMBER":
		return fmt.Sprint(g.IntN(6))
	case "RANKS":
		return pick(g.random, "2", "3", "4", "4")
	case "SIZE":
		return "cpus=" + pick(g.random, "8", "12", "12", "16", "20")
	case "SMALL":
		return pick(g.random, "4", "8", "12")
	case "LARGE":
		return pick(g.random, "8", "12", "12", "16")
	case "CAP":
		return pick(g.random, "0", "12", "24")
	case "TEAM":
		return "team=" + pick(g.random, mainTeam, "red", "blue")
	case "ROLE":
		return pick(g.random, mainTeam, "red", "red", "blue", "blue", rivalName)
	case "QUOTA":
		return pick(g.random, "limit 40", "limit 64", "guarantee 16", "guarantee 32", "guarantee 24", "guarantee 8", "guarantee 8")
	case "LIMIT":
		return "limit=" + pick(g.random, "30s", "30s", "10m")
	case "MEGABYTES":
		return pick(g.random, "32", "64", "128", "256")
	case "NAME":
		return pick(g.random, "web", "web", "web", "db", "db", "db", "kv", "kv", "mon", "solo", "batch", "tick", "cron")
	case "SERVICE":
		web := "web replicas=" + pick(g.random, "1", "2", "3") + some("", "port=8080") + some("", "", "stop-first")
		service := pick(g.random, web, web, "db volume", "db volume", "db volume failover", "mon global", "solo at-most-once",
			"kv own-volumes replicas=3", "kv own-volumes replicas=2", "mon global own-volumes")
		return service + some("", "check") + some("", "", "", "stubborn")
	case "JOB":
		job := pick(g.random, "batch", "batch replicas=2", "batch volume", "tick every=20s", "tick every=20s volume",
			"cron every=20s at-most-once")
		return job + " " + g.fill("PROGRAM") + some("", "", "retries=2")
	case "PROGRAM":
		return "takes=" + g.duration(100*time.Millisecond, 20*time.Second) + some("", "", "", "exit=1") + some("", "", "", "stubborn")
	}
	return g.fillEdit(word)
}

func (g *generator) duration(low, high time.Duration) string {
	d := g.between(low, high)
	if d > 3*time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
