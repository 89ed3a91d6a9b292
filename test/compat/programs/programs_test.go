package programs

import (
	"fmt"
	"strings"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/workloads"
)

// work is what a program has to do, and with which resources.
type work struct {
	tasks   int // each needs one CPU
	workers int // the largest number of executors, workers or ranks
	cpus    int // of each worker
}

// programs has, for each image, the function that starts the program as its page describes. The command prints the result. The
// program's driver, head or scheduler takes driverCPUs, but a gang has none.
var programs = map[apps.App]func(*team, work){
	apps.Spark4:  (*team).startSparkClient,
	apps.Airflow: (*team).startAirflow,
	apps.Ray:     (*team).startRay,
	apps.Dask:    (*team).startDask,
	apps.PyTorch: (*team).startGang,
}

// driverCPUs is what a job reserves by default.
const driverCPUs = 0.1

// gateURL returns the team's URL at the gate.
func (m *team) gateURL() string { return m.site.gate.URL + "/" + m.Name }

// arguments returns the first arguments of a program in testdata.
func (m *team) arguments(w work) string { return fmt.Sprint(m.gateURL(), " ", w.tasks) }

// leader is the address of the leading master within the cluster network.
const leader = "leader.mesos:5050"

// example returns a block of a page in docs/frameworks, with some texts replaced; see testenv.Example.
func (m *team) example(page, block string, changes ...string) string {
	m.site.t.Helper()
	return testenv.Example(m.site.t, "../../../docs/frameworks/"+page+".md", block, changes...)
}

// writeSparkConf writes the page's spark.conf.
func (m *team) writeSparkConf() {
	m.site.Write("spark.conf", workloads.SparkConf(m.site.t, m.Name, m.image))
}

// startSparkClient runs Spark's driver in client mode, in a job.
func (m *team) startSparkClient(w work) {
	m.writeSparkConf()
	m.start("set -e\n%s", m.example("spark", "client", "apache/spark:4.3.0", m.image,
		"/jobs/words.py", workloads.SparkFlags(w.workers, w.cpus)+" /jobs/on_spark.py "+m.arguments(w)))
}

// airflowPod is the template of Airflow's pods. Its arguments are the image, the CPUs, the team's URL at the gate, and the tasks.
const airflowPod = `
apiVersion: v1
kind: Pod
metadata: {name: worker}
spec:
  restartPolicy: Never
  containers:
    - name: base
      image: %s
      resources: {requests: {cpu: "%d", memory: 1Gi}}
      env:
        - {name: AIRFLOW__CORE__EXECUTION_API_SERVER_URL, value: "http://airflow:8080/execution/"}
        - {name: AIRFLOW__CORE__LOAD_EXAMPLES, value: "False"}
        - {name: AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT, value: "600"}
        - {name: AIRFLOW__WORKERS__EXECUTION_API_TIMEOUT, value: "120"}
        - {name: GATE, value: "%s"}
        - {name: TASKS, value: "%d"}
      volumeMounts: [{name: dags, mountPath: /opt/airflow/dags}]
  volumes: [{name: dags, configMap: {name: dags}}]
`

// startAirflow runs Airflow's servers in a job, until one run of the DAG "squares" has ended. Unlike the page's example, they log in
// with a password, and keep the DAG in a config map.
func (m *team) startAirflow(w work) {
	pod := m.site.Write("pod.yaml", fmt.Sprintf(airflowPod, m.image, w.cpus, m.gateURL(), w.tasks))
	script := m.site.Write("start.sh", m.example("airflow", "start.sh", "=etl", "="+m.Name))
	m.Succeeds(fmt.Sprintf(`mezzo context kubeconfig --token --server=%s | sed 's|"token": *"[^"]*"|"username": %q, "password": %q|' | `+
		"mezzo secret put kubeconfig", leader, m.Name, m.Secret))
	m.start("mezzo run -d --name airflow -p 8080:8080 --secret kubeconfig:/etc/kubeconfig -e KUBECONFIG=/etc/kubeconfig "+
		"--bundle jobs/airflow:/jobs --bundle %s:/etc/pod.yaml --bundle %s:/etc/start.sh %s bash /jobs/start.sh %s %s %d && %s",
		pod, script, m.image, m.arguments(w), m.Name, w.workers, m.runDAG("squares", ""))
}

// runDAG returns a command line that runs a DAG, prints its states and its result, and then stops Airflow's servers.
func (m *team) runDAG(dag, password string) string {
	const line = "%s jobs/airflow/user.py http://%s:8080 %s %s && mezzo kill airflow"
	return fmt.Sprintf(line, native.Python, m.site.Agents[0].IP, dag, password)
}

// startRay stores a login for the head, and runs the head in a job.
func (m *team) startRay(w work) {
	password := m.site.Mezzo(strings.Fields(m.example("ray", "user", "h1$ sudo mezzo", "", "etl", m.Name))...)
	login := m.example("ray", "login", "h1", m.site.Masters[0].Name)
	m.Succeeds(fmt.Sprintf("set -e; cd $HOME; echo %s | {\n%s}", strings.TrimSpace(password), login))
	m.start("%s", m.example("ray", "run",
		"mezzo run", "mezzo run --bundle lib:/opt/lib -e PYTHONPATH=/opt/lib --bundle jobs:/jobs", "registry.example/train:1", m.image,
		"--max-workers 8", fmt.Sprintf("--max-workers %d --cpus %d --mem 1024 --idle-seconds 5", w.workers, w.cpus),
		"train.py", "/jobs/on_ray.py "+m.arguments(w)))
}

// startDask runs a notebook on the member's machine.
func (m *team) startDask(w work) {
	m.start("PYTHONPATH=lib:%s %s jobs/on_dask.py %s %s %d %d",
		apps.Packages(m.site.t, apps.Dask), native.Python, m.arguments(w), m.image, w.workers, w.cpus)
}

// startGang runs torchrun in a gang.
func (m *team) startGang(w work) {
	m.start("id=$(mezzo run -d --gang %d --cpus %d --mem 1g --bundle jobs:/jobs %s torchrun /jobs/on_pytorch.py %s) && "+
		"mezzo queue wait $id && mezzo logs $id.0", w.workers, w.cpus, m.image, m.arguments(w))
}
