package programs

import (
	"fmt"
	"strings"

	"mezzo/images/imagetest/apps"
	"mezzo/test/native"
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
func (m *team) gateURL() string { return m.site.gate.url + "/" + m.Name }

// arguments returns the first arguments of a program in testdata.
func (m *team) arguments(w work) string { return fmt.Sprint(m.gateURL(), " ", w.tasks) }

// leader is the address of the leading master within the cluster network.
const leader = "leader.mesos:5050"

// storeKubeconfig stores a kubeconfig as a secret, and returns the flags that give it to a task. edit is a script for sed.
func (m *team) storeKubeconfig(edit string) (flags string) {
	m.Succeeds(fmt.Sprintf("mezzo kubeconfig --token --server=%s | sed '%s' | mezzo secret put kubeconfig", leader, edit))
	return "--secret kubeconfig:/etc/kubeconfig -e KUBECONFIG=/etc/kubeconfig"
}

// smallJVM makes a JVM start with less CPU time.
const smallJVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

// sparkFlags returns the flags of spark-submit that both modes need. master is HOST:PORT.
func (m *team) sparkFlags(master string, w work) string {
	settings := []string{
		"kubernetes.namespace=" + m.Name,
		"kubernetes.container.image=" + m.image,
		"dynamicAllocation.enabled=true",
		fmt.Sprint("dynamicAllocation.maxExecutors=", w.workers),
		"dynamicAllocation.executorIdleTimeout=5s",
		"dynamicAllocation.shuffleTracking.timeout=5s",
		fmt.Sprint("executor.cores=", w.cpus),
		"executor.memory=512m",
		// The rest is for a busy machine.
		"driver.extraJavaOptions=" + smallJVM,
		"executor.extraJavaOptions=" + smallJVM,
		"network.timeout=600s",
		"ui.enabled=false",
	}
	return fmt.Sprintf("--master k8s://https://%s/kubernetes --conf 'spark.%s'", master, strings.Join(settings, "' --conf 'spark."))
}

// startSparkClient runs Spark's driver in client mode, in a job.
func (m *team) startSparkClient(w work) {
	m.start("mezzo run --name driver %s --bundle jobs:/jobs %s "+
		"/opt/spark/bin/spark-submit %s --conf spark.driver.host=driver /jobs/on_spark.py %s",
		m.storeKubeconfig(""), m.image, m.sparkFlags(leader, w), m.arguments(w))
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

func (m *team) startAirflow(w work) { m.startDAG("squares", w) }

// startDAG runs Airflow's servers in a job, until one run of a DAG has ended.
func (m *team) startDAG(dag string, w work) {
	pod := m.site.Write("pod.yaml", fmt.Sprintf(airflowPod, m.image, w.cpus, m.gateURL(), w.tasks))
	kubeconfig := m.storeKubeconfig(fmt.Sprintf(`s|"token": *"[^"]*"|"username": %q, "password": %q|`, m.Name, m.Secret))
	m.start("mezzo run -d --name airflow -p 8080:8080 %s --bundle jobs/airflow:/jobs --bundle %s:/etc/pod.yaml "+
		"%s bash /jobs/start.sh %s %s %d && %s jobs/airflow/user.py http://%s:8080 %s && mezzo kill airflow",
		kubeconfig, pod, m.image, m.arguments(w), m.Name, w.workers, native.Python, m.site.Agents[0].IP, dag)
}

func (m *team) startRay(w work) {
	const patient = "-e RAY_raylet_start_wait_time_s=600 -e RAY_worker_register_timeout_seconds=600 -e RAY_agent_register_timeout_ms=600000"
	m.Succeeds("mezzo secret put ray-login --file $HOME/.config/mezzo/logins.json")
	m.start("mezzo run --secret ray-login:/etc/mezzo/logins.json -e XDG_CONFIG_HOME=/etc --shm-size 1g %s "+
		"--bundle lib:/opt/lib -e PYTHONPATH=/opt/lib --bundle jobs:/jobs %s "+
		"python -m mezzo.ray --image %[2]s --max-workers %d --cpus %d --mem 1024 --idle-seconds 5 -- python /jobs/on_ray.py %s",
		patient, m.image, w.workers, w.cpus, m.arguments(w))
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
