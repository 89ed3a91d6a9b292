#!/bin/bash -e
# Starts the driver or an executor, with the arguments and variables that Spark gives its pods. Any other command runs as it is.
role=$1
case $role in
driver)
	shift
	exec "$SPARK_HOME/bin/spark-submit" --deploy-mode client --conf "spark.driver.bindAddress=$SPARK_DRIVER_BIND_ADDRESS" \
		--conf "spark.executorEnv.SPARK_DRIVER_POD_IP=$SPARK_DRIVER_BIND_ADDRESS" "$@"
	;;
executor)
	java=("$JAVA_HOME/bin/java" -cp "$SPARK_CONF_DIR:$SPARK_HOME/jars/*:$PWD" {-Xms,-Xmx}"$SPARK_EXECUTOR_MEMORY")
	for option in $(printf '%s\n' "${!SPARK_JAVA_OPT_@}" | sort -t_ -k4n); do
		java+=("${!option}")
	done
	exec "${java[@]}" org.apache.spark.scheduler.cluster.k8s.KubernetesExecutorBackend \
		--app-id "$SPARK_APPLICATION_ID" --executor-id "$SPARK_EXECUTOR_ID" --resourceProfileId "$SPARK_RESOURCE_PROFILE_ID" \
		--podName "$SPARK_EXECUTOR_POD_NAME" --hostname "$SPARK_EXECUTOR_POD_IP" \
		--cores "$SPARK_EXECUTOR_CORES" --driver-url "$SPARK_DRIVER_URL"
	;;
esac
exec "$@"
