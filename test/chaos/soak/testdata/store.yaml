# What the soak adds to the file of docs/guides/replicas.md.
services:
  etcd:
    image: upload://etcd:1
    ports: ["2379:2379"]
    environment:
      VERSION: ${VERSION}
      ETCD_INITIAL_CLUSTER_STATE: ${STATE}
      # The rest is for a busy machine.
      ETCD_HEARTBEAT_INTERVAL: "300"
      ETCD_ELECTION_TIMEOUT: "3000"
    healthcheck:
      test: [CMD, etcdctl, --command-timeout=30s, endpoint, health]
      interval: 10s
      timeout: 1m
      start_period: 2m
      start_interval: 3s
