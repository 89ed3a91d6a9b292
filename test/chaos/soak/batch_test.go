package soak

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"mezzo/images/imagetest/apps"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

const (
	elements   = 6 // of an array, of which three run at a time
	ranks      = 3 // of a gang
	sparkTasks = 6
	// borrowerCPUs is more than an agent has for reservations, so a job of this size can only borrow.
	borrowerCPUs = 9
)

// elementScript reports its start and the square of its index to the gate at $0.
const elementScript = `n=$MEZZO_ARRAY_INDEX; wget -qO- $0/begin/$n:$MESOS_TASK_ID; sleep 6; wget -qO- $0/end/$n:$((n*n))`

// rankScript lets rank 0 fetch the numbers of the others by their names, and report their sum. If a rank waits in vain, the gang fails.
const rankScript = `wget -qO- $0/begin/$MEZZO_RANK:$MESOS_TASK_ID
test $MEZZO_RANK = 0 || exec nc -l -p 99 -e echo $MEZZO_RANK
sleep 10; sum=0
for peer in $(echo ${MEZZO_PEERS#*,} | tr , " "); do
	for try in $(seq 60); do n=$(nc -w 20 $peer 99 </dev/null) && test -n "$n" && break; sleep 1; done
	test -n "$n"; sum=$((sum+n))
done
wget -qO- $0/end/$sum`

// runningJob is a job whose end nobody has seen yet.
type runningJob struct {
	job
	retries, isGang bool
	wait            func() error // returns when it has ended: nil after a success
}

// submitBatch submits an array, a gang, and an array of borrowers. In every second round, the first array may not
// repeat an element.
func (m *month) submitBatch() {
	array := &runningJob{job: job{name: fmt.Sprint("squares", m.rounds), parts: elements}, retries: m.rounds%2 == 0}
	for i := range elements {
		array.want = append(array.want, fmt.Sprint(i, ":", i*i))
	}
	m.submit(m.infra, array, elementScript, fmt.Sprint("--array=", elements), "--parallel=3")
	sum := fmt.Sprint(ranks * (ranks - 1) / 2)
	gang := &runningJob{job: job{name: fmt.Sprint("sum", m.rounds), parts: ranks, want: []string{sum}}, retries: true, isGang: true}
	m.submit(m.lab, gang, rankScript, fmt.Sprint("--gang=", ranks), "--per-agent=2")
	borrowers := &runningJob{job: job{name: fmt.Sprint("borrowers", m.rounds), parts: elements, want: array.want}, retries: true}
	m.submit(m.lab, borrowers, elementScript, fmt.Sprint("--array=", elements), "--preemptible", fmt.Sprint("--cpus=", borrowerCPUs))
}

func (m *month) submit(who netns.Shell, j *runningJob, script string, flags ...string) {
	args := append([]string{"run", "--detach", "--wait=0s", "--name=" + j.name, "--mem=32"}, flags...)
	if j.retries {
		args = append(args, "--retries=10")
	}
	id, err := m.try(who, append(args, "upload://busybox:1", "sh", "-ec", script, m.gate.URL+"/"+j.name)...)
	m.must(err)
	j.wait = func() error {
		_, err := m.try(who, "queue", "wait", strings.TrimSpace(id))
		return err
	}
	m.now.jobs = append(m.now.jobs, j)
}

// submitSpark submits Spark's driver in cluster mode. The faults of the round begin when it has work.
func (m *month) submitSpark() {
	m.now.clock = time.Time{}
	if !m.hasSpark {
		m.upload(m.lab, apps.Image(m.t, apps.Spark4), "spark")
		m.hasSpark = true
	}
	name, master := fmt.Sprint("spark", m.rounds), m.Masters[m.now.random.IntN(len(m.Masters))].IP+":5050"
	m.gate.Slow(name, 3*time.Second)
	m.note("lab$ spark-submit")
	line := fmt.Sprintf("set -e; '%s' kubeconfig --server=%s >$HOME/kubeconfig; %s; KUBECONFIG=$HOME/kubeconfig spark-submit "+
		"--master k8s://https://%[2]s/kubernetes --deploy-mode cluster --properties-file %[4]s %s "+
		"--conf spark.kubernetes.submission.waitAppCompletion=false --conf spark.kubernetes.driver.pod.name=%s %s/files/on_spark.py %[7]s/%[6]s %[8]d",
		m.Binary, master, workloads.SparkVariables(m.t), m.Write("spark.conf", workloads.SparkConf(m.t, m.lab.Name, "upload://spark:1")),
		workloads.SparkFlags(1, 2), name, m.gate.URL, sparkTasks)
	m.must(m.finish("spark-submit", m.lab.Spawn(line)))
	var phase string
	ended := func() error {
		phase = m.podPhase(name)
		if phase != "Succeeded" && phase != "Failed" {
			m.idle(2 * time.Second)
			return fmt.Errorf("its pod is %q", phase)
		}
		return nil
	}
	m.await("Spark has work", func() error {
		if len(m.gate.Seen(name, workloads.StepTask)) > 0 {
			return nil
		}
		return ended()
	})
	m.now.clock = time.Now()

	j := &runningJob{job: job{name: name, parts: 1, want: []string{fmt.Sprint(sparkTasks * (sparkTasks + 1) * (2*sparkTasks + 1) / 6)}}}
	j.wait = func() error {
		m.await("Spark ends", ended)
		if phase == "Failed" {
			output, _ := m.try(m.lab, "logs", "--tail=30", name)
			return errors.New(output)
		}
		m.sparkResults++
		return nil
	}
	m.now.jobs = append(m.now.jobs, j)
}

// podPhase returns the phase of a pod of the team lab, or the error of the request.
func (m *month) podPhase(name string) string {
	var pod struct{ Status struct{ Phase string } }
	url := "https://" + m.Masters[0].IP + ":5050/kubernetes/api/v1/namespaces/lab/pods/" + name
	err := get(m.t.Context(), m.login(m.lab), 10*time.Second, url, func(r io.Reader) error { return json.NewDecoder(r).Decode(&pod) })
	if err != nil {
		return err.Error()
	}
	return pod.Status.Phase
}

// collectJobs waits for the jobs of the round, and judges them by docs/reference/restarts.md.
func (m *month) collectJobs() {
	r := m.now
	for _, j := range r.jobs {
		err := j.wait()
		j.succeeded = err == nil
		if err != nil {
			m.note("%s has failed: %v", j.name, err)
		}
		for _, text := range m.gate.Seen(j.name, workloads.StepBegin) {
			number, task, _ := strings.Cut(text, ":")
			part, err := strconv.Atoi(number)
			m.must(err)
			j.starts = append(j.starts, start{part, task})
		}
		j.results = m.gate.Seen(j.name, workloads.StepEnd)

		endsTasks := r.machine != nil && !r.action.keepsJobs || r.has(noLaunch, noMachine)
		losesLaunches := r.machine != nil || m.disturbed() // which stops a whole gang
		j.mayRepeat = j.retries && (endsTasks || j.isGang && losesLaunches)
		j.mayFail = !j.retries && (endsTasks || r.has(noPath))
		m.must(judgeJob(j.job))
	}
}
