# start.sh GATE TASKS TEAM WORKERS starts Airflow's servers from an image without DAGs. /etc/start.sh is the script of the page.
set -e
export GATE=$1 TASKS=$2
export AIRFLOW__CORE__PARALLELISM=$4
export AIRFLOW__CORE__LOAD_EXAMPLES=False AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS=True
export AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT=600 AIRFLOW__DAG_PROCESSOR__DAG_FILE_PROCESSOR_TIMEOUT=600 # for a busy machine

# The image lacks the DAGs, so the pods get them from a ConfigMap.
python - "$3" <<'END'
import pathlib, sys
from kubernetes import client, config
config.load_kube_config()
files = {path.name: path.read_text() for path in pathlib.Path("/jobs/dags").glob("*.py")}
client.CoreV1Api().create_namespaced_config_map(sys.argv[1], {"metadata": {"name": "dags"}, "data": files})
END

cp /jobs/dags/* dags
exec bash /etc/start.sh
